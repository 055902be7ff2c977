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
  --format LIST   deb, rpm or tar, or several with commas (default: all that this machine can build)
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
    format: { type: 'string' },
    node: { type: 'string' },
    out: { type: 'string', default: join(root, 'build', 'packages') },
    'no-build': { type: 'boolean' },
  },
});
const wanted = [...new Set(values.format?.split(',') ?? formats.keys())];
for (const name of wanted)
  if (!formats.has(name)) wrongUsage(`--format takes deb, rpm or tar, not "${name}"`, usage);

const hasTool = (name) => spawnSync(formats.get(name).tool, ['--version']).status === 0;

function whatItNeeds(name) {
  const { tool, debianPackage } = formats.get(name);
  return `the format ${name} needs ${tool} (on Debian: apt-get install ${debianPackage})`;
}

function buildPackages(work) {
  const chosen = wanted.filter(hasTool);
  const leftOut = wanted.filter((name) => !chosen.includes(name));
  if (chosen.length === 0 || (values.format !== undefined && leftOut.length > 0))
    throw new Error(leftOut.map(whatItNeeds).join('; '));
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
  for (const name of leftOut) console.log(`Not built: ${whatItNeeds(name)}`);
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
