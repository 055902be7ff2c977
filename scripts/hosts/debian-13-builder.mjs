// Builds the .deb as docs/guide.md says: as an ordinary user, on a Debian 13 that has only the guide's prerequisites.
import { execFileSync } from 'node:child_process';
import { copyFileSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { bootstrap } from '../debian-root.mjs';
import { chooseRuntime } from '../package/runtime.mjs';
import { installDependencies, root as project } from '../setup.mjs';
import { siteFolder } from '../site.mjs';

const clone = '/home/builder/pgkeeper';
const bundledNode = '/opt/node/bin/node';

const output = (program, args, options) =>
  execFileSync(program, args, { encoding: 'utf8', maxBuffer: 100_000_000, ...options });

function createBuilder(root) {
  const guide = readFileSync(join(project, 'docs', 'guide.md'), 'utf8');
  const [, packages] = /after `apt install ([^`]+)`/.exec(guide);
  const done = `${root}.complete`;
  if (existsSync(done) && readFileSync(done, 'utf8') === packages) return;
  console.log('Building the Debian 13 that builds the packages. This takes a few minutes, once.');
  rmSync(done, { force: true });
  bootstrap('trixie', root, 'ca-certificates').inside(`apt-get -y install ${packages}; useradd -m builder`);
  writeFileSync(done, packages);
}

/** Gives the builder the Node.js that runs this script, with its licence. */
function copyNode(root) {
  const { executable, licences } = chooseRuntime(process.execPath);
  mkdirSync(dirname(join(root, bundledNode)), { recursive: true });
  copyFileSync(executable, join(root, bundledNode));
  writeFileSync(join(root, bundledNode, '..', '..', 'LICENSE'), licences[0].text);
}

/** Runs a script there as that user. The mount of /proc ends with the script. */
function asBuilder(root, script) {
  const enter = `mount -t proc proc "$0/proc"; exec chroot "$0" runuser -l builder -c "$1"`;
  return output('unshare', ['--mount', 'sh', '-ec', enter, root, `set -e; ${script}`]);
}

/** The files of a commit, or those of the working tree. */
function sourcesOf(commit) {
  const options = { cwd: project, encoding: 'buffer' };
  if (commit !== undefined) return output('git', ['archive', commit], options);
  const input = output('git', ['ls-files', '-z', '--cached', '--others', '--exclude-standard'], options);
  return output('tar', ['c', '--null', '--ignore-failed-read', '--files-from=-'], { ...options, input });
}

/** Writes the .deb of `commit`, or of the working tree, to `file`. `isBundled` bundles the Node.js that runs this script. */
export function buildOnDebian13(folder, file, { commit, isBundled = false } = {}) {
  const root = join(folder, 'builder');
  createBuilder(root);
  if (isBundled) copyNode(root);
  const place = join(root, clone);
  output('rm', ['-rf', '--one-file-system', place]);
  mkdirSync(place);
  output('tar', ['x', '-C', place], { input: sourcesOf(commit) });
  // The builder needs no registry then.
  output('cp', ['-r', join(project, 'node_modules'), place]);
  if (existsSync(join(place, 'site'))) {
    installDependencies(siteFolder);
    output('cp', ['-r', join(siteFolder, 'node_modules'), join(place, 'site')]);
  }
  output('chroot', [root, 'chown', '-R', 'builder:', clone]);
  const options = isBundled ? `-- --format deb --node ${bundledNode}` : '';
  const text = asBuilder(root, `cd ${clone}; npm run package ${options}`);
  const built = /^(\/.*\.deb) /m.exec(text)?.[1];
  if (built === undefined || !text.includes('has the commit gate for PostgreSQL 17'))
    throw new Error(`Debian 13 built no .deb with the gate:\n${text}`);
  copyFileSync(join(root, built), file);
  return file;
}
