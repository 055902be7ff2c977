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
import { nodeDependency, runsOnDebianNode, systemRuntime } from './package/system-runtime.mjs';
import { buildTarball } from './package/tarball.mjs';
import { build, installDependencies, root } from './setup.mjs';
import { buildSite } from './site.mjs';

const usage = `npm run package [-- options]
  --format LIST   deb, rpm or tar, or several with commas (default: all that this machine can build)
  --runtime KIND  bundled: the packages include Node.js; system: a .deb that depends on the distribution's
                  (default: system for the .deb if Debian's own Node.js runs this script, or else bundled)
  --node FILE     the Node.js executable to bundle (default: the one that runs this script
                  if it still gets security fixes, or else one from conda-forge)
  --out DIR       where to write the packages (default: build/packages)
  --no-build      pack dist/ as it is
  --no-site       leave out the manual's site, whose generator npm must otherwise install`;
const formats = new Map([
  ['deb', { write: buildDeb, tool: 'dpkg-deb', debianPackage: 'dpkg' }],
  ['rpm', { write: buildRpm, tool: 'rpmbuild', debianPackage: 'rpm' }],
  ['tar', { write: buildTarball, tool: 'tar', debianPackage: 'tar' }],
]);
const { values } = readArguments({
  usage,
  options: {
    format: { type: 'string' },
    runtime: { type: 'string' },
    node: { type: 'string' },
    out: { type: 'string', default: join(root, 'build', 'packages') },
    'no-build': { type: 'boolean' },
    'no-site': { type: 'boolean' },
  },
});
const wanted = [...new Set(values.format?.split(',') ?? formats.keys())];
for (const name of wanted)
  if (!formats.has(name)) wrongUsage(`--format takes deb, rpm or tar, not "${name}"`, usage);
if (![undefined, 'bundled', 'system'].includes(values.runtime))
  wrongUsage(`--runtime takes bundled or system, not "${values.runtime}"`, usage);
if (values.runtime === 'system' && values.node !== undefined)
  wrongUsage('--node names a Node.js to bundle, and --runtime system bundles none', usage);

const hasTool = (name) => spawnSync(formats.get(name).tool, ['--version']).status === 0;

function whatItNeeds(name) {
  const { tool, debianPackage } = formats.get(name);
  return `the format ${name} needs ${tool} (on Debian: apt-get install ${debianPackage})`;
}

/** Returns { runtime }. If the packages can do without one, a failure is returned as { reason }. */
function runtimeToBundle(work, isOptional) {
  try {
    return { runtime: chooseRuntime(values.node === undefined ? undefined : resolve(values.node), work) };
  } catch (error) {
    if (!isOptional) throw error;
    return { reason: error.message };
  }
}

/** Gives each wanted format its `runtime`, or the `obstacle` to building it. */
function plan(work) {
  const isDebianDefault = values.runtime === undefined && values.node === undefined && runsOnDebianNode();
  let bundled;
  return wanted.map((name) => {
    if (values.runtime === 'system' && name !== 'deb')
      return { name, obstacle: `the format ${name} needs a bundled Node.js, and --runtime is system` };
    if (!hasTool(name)) return { name, obstacle: whatItNeeds(name) };
    if (name === 'deb' && (values.runtime === 'system' || isDebianDefault))
      return { name, runtime: systemRuntime() };
    bundled ??= runtimeToBundle(work, isDebianDefault);
    if (bundled.runtime !== undefined) return { name, runtime: bundled.runtime };
    return { name, obstacle: `the format ${name} needs a Node.js to bundle: ${bundled.reason}` };
  });
}

async function buildPackages(work) {
  const planned = plan(work);
  const chosen = planned.filter(({ runtime }) => runtime !== undefined);
  const obstacles = planned.flatMap(({ obstacle }) => obstacle ?? []);
  if (chosen.length === 0 || (values.format !== undefined && obstacles.length > 0))
    throw new Error(obstacles.join('; '));
  if (values['no-build'] !== true) {
    installDependencies();
    build();
  }
  const out = resolve(values.out);
  mkdirSync(out, { recursive: true });
  // The user postgres must be able to read every packaged file, whatever the builder's umask is.
  process.umask(0o022);
  const site = values['no-site'] ? null : join(work, 'site');
  if (site !== null) await buildSite(site);
  const runtimes = new Set(chosen.map(({ runtime }) => runtime));
  for (const runtime of runtimes) {
    const program = mkdtempSync(join(work, 'program-'));
    writeProgramFolder(program, runtime, site);
    console.log(runtime.isBundled ? `Bundling Node.js ${runtime.version}` : `Depending on ${nodeDependency}`);
    for (const { name } of chosen.filter((one) => one.runtime === runtime)) {
      const file = formats.get(name).write({ program, runtime, work: join(work, name), out });
      console.log(`${file} (${Math.round(statSync(file).size / 1e6)} MB)`);
    }
  }
  for (const obstacle of obstacles) console.log(`Not built: ${obstacle}`);
  for (const { isBundled, version } of runtimes) {
    const warning = isBundled ? supportWarning(version) : null;
    if (warning !== null) console.error(`WARNING: ${warning}`);
  }
}

const work = mkdtempSync(join(tmpdir(), 'pgkeeper-package-'));
try {
  await buildPackages(work);
} catch (error) {
  console.error(`The packages were not built: ${error.message}`);
  process.exitCode = 1;
} finally {
  rmSync(work, { recursive: true, force: true });
}
