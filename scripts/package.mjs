// `npm run package`: builds the .deb, the .rpm and the tarball. See docs/packages.md.
import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { readArguments, wrongUsage } from './arguments.mjs';
import { buildDeb } from './package/deb.mjs';
import { writeProgramFolder } from './package/program-folder.mjs';
import { buildRpm } from './package/rpm.mjs';
import { chooseRuntime, supportWarning } from './package/runtime.mjs';
import { buildTarball } from './package/tarball.mjs';
import { build, installDependencies, root } from './setup.mjs';

const usage = `npm run package [-- options]
  --format LIST   deb, rpm or tar, or several with commas (default: all three)
  --node FILE     the Node.js executable to bundle (default: the one that runs this script
                  if it still gets security fixes, or else one from conda-forge)
  --out DIR       where to write the packages (default: build/packages)
  --no-build      pack dist/ as it is`;
const formats = new Map([
  ['deb', { write: buildDeb, tool: 'dpkg-deb', debianPackage: 'dpkg' }],
  ['rpm', { write: buildRpm, tool: 'rpmbuild', debianPackage: 'rpm' }],
  ['tar', { write: buildTarball, tool: 'tar', debianPackage: 'tar' }],
]);
const { values } = readArguments({
  usage,
  options: {
    format: { type: 'string', default: [...formats.keys()].join(',') },
    node: { type: 'string' },
    out: { type: 'string', default: join(root, 'build', 'packages') },
    'no-build': { type: 'boolean' },
  },
});
const chosen = [...new Set(values.format.split(','))];
for (const name of chosen)
  if (!formats.has(name)) wrongUsage(`--format takes deb, rpm or tar, not "${name}"`, usage);

function buildPackages(work) {
  for (const name of chosen) {
    const { tool, debianPackage } = formats.get(name);
    if (spawnSync(tool, ['--version']).status !== 0)
      throw new Error(
        `the format ${name} needs ${tool}. Install it (on Debian: apt-get install ${debianPackage}), or choose other formats with --format`,
      );
  }
  const runtime = chooseRuntime(values.node === undefined ? undefined : resolve(values.node), work);
  if (values['no-build'] !== true) {
    installDependencies();
    build();
  }
  const out = resolve(values.out);
  mkdirSync(out, { recursive: true });
  // The user postgres must be able to read every packaged file, whatever the builder's umask is.
  process.umask(0o022);
  const program = join(work, 'program');
  writeProgramFolder(program, runtime);
  console.log(`Bundling Node.js ${runtime.version}`);
  for (const name of chosen) {
    const file = formats.get(name).write({ program, runtime, work: join(work, name), out });
    console.log(`${file} (${Math.round(statSync(file).size / 1e6)} MB)`);
  }
  const warning = supportWarning(runtime.version);
  if (warning !== null) console.error(`WARNING: ${warning}`);
}

const work = mkdtempSync(join(tmpdir(), 'pgkeeper-package-'));
try {
  buildPackages(work);
} catch (error) {
  console.error(`The packages were not built: ${error.message}`);
  process.exitCode = 1;
} finally {
  rmSync(work, { recursive: true, force: true });
}
