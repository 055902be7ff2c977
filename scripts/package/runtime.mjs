// Chooses the Node.js to bundle, checks that it runs on a clean host, and finds its licence.
import { existsSync, readFileSync, realpathSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { condaRuntime } from './conda-runtime.mjs';
import { output } from './files.mjs';

const advice = 'Unpack an official Linux build of Node.js, and pass its bin/node with --node';
/** The long-term release that is fetched from conda-forge. */
const fetchedMajor = 24;
/** The last day of security fixes. A newer release than these counts as supported. */
const supportEnds = {
  20: '2026-04-30',
  21: '2024-06-01',
  22: '2027-04-30',
  23: '2025-06-01',
  24: '2028-04-30',
  25: '2026-06-01',
  26: '2029-04-30',
};
/** Node's name of a processor -> the names that dpkg and rpm use. */
const architectures = { x64: { deb: 'amd64', rpm: 'x86_64' }, arm64: { deb: 'arm64', rpm: 'aarch64' } };
/** The libraries of glibc and GCC, which every supported host has. */
const baseLibrary = /^lib(c|m|dl|rt|pthread|gcc_s|stdc\+\+)\.so\./;
/** Libraries that a host may lack, and the packages that have them. The official Node.js 26 needs libatomic. */
const declarableLibraries = [{ name: 'libatomic.so.1', deb: 'libatomic1', rpm: 'libatomic' }];
/** Where the official archives and NodeSource's packages keep the licence, relative to bin/. */
const licencePaths = ['../LICENSE', '../share/doc/nodejs/LICENSE', '../share/doc/node/LICENSE'];

/** A warning if this version gets no security fixes on `day`, or else null. */
export function supportWarning(version, day = new Date()) {
  const end = supportEnds[Number.parseInt(version, 10)];
  if (end === undefined || day.toISOString().slice(0, 10) <= end) return null;
  return `Node.js ${version} has had no security fixes since ${end}. Before you use these packages, build them again with a supported release: install micromamba, mamba or conda, or pass the bin/node of an official build with --node.`;
}

export const libraryText = ({ name, deb, rpm }) =>
  `${name} (the package ${deb} on Debian, ${rpm} on Red Hat)`;

/** Throws if no package can be built for this machine. */
export function architectureNames(platform, arch) {
  if (platform !== 'linux' || architectures[arch] === undefined)
    throw new Error(`packages are built on Linux, on x64 or arm64. This is ${platform} on ${arch}`);
  return architectures[arch];
}

function identify(executable) {
  try {
    const facts = 'JSON.stringify([process.versions.node, process.platform, process.arch])';
    const [version, platform, arch] = JSON.parse(output(executable, ['-p', facts]));
    return { version, platform, arch };
  } catch (error) {
    const missing = declarableLibraries.find(({ name }) => error.stderr?.includes(name));
    if (missing !== undefined)
      throw new Error(`${executable} does not run, because this machine lacks ${libraryText(missing)}`);
    throw new Error(`${executable} is not a Node.js that runs on this machine. ${advice}`);
  }
}

/** The oldest glibc that runs the files: the newest symbol version that they refer to. */
function neededGlibc(files) {
  const symbols = files.flatMap((file) => [...readFileSync(file, 'latin1').matchAll(/\0GLIBC_2\.(\d+)/g)]);
  return `2.${Math.max(...symbols.map(([, minor]) => Number(minor)))}`;
}

function licencesBeside(executable, version) {
  const text = licencePaths
    .map((name) => join(dirname(executable), name))
    .filter((file) => existsSync(file))
    .map((file) => readFileSync(file, 'utf8'))
    .find((one) => one.startsWith('Node.js is licensed'));
  if (text === undefined) throw new Error(`the licence of ${executable} was not found. ${advice}`);
  return [{ title: `Node.js ${version}`, text }];
}

/**
 * Throws if this Node.js, with the `libraries` that are bundled with it, is unfit for a package.
 * A package must declare the `hostLibraries` of the result.
 */
function inspectRuntime({ executable: path, libraries = [], licences }) {
  const { version, platform, arch } = identify(path);
  const executable = realpathSync(path);
  const [major, minor] = version.split('.').map(Number);
  if (major < 20 || (major === 20 && minor < 19))
    throw new Error(`${executable} is Node.js ${version}, and 20.19 or newer is needed. ${advice}`);
  const names = architectureNames(platform, arch);
  const needed = [...output('ldd', [executable]).matchAll(/^\s*(lib\S+) =>/gm)]
    .map(([, name]) => name)
    .filter((name) => !baseLibrary.test(name) && !libraries.some((file) => basename(file) === name));
  const hostLibraries = declarableLibraries.filter(({ name }) => needed.includes(name));
  const lacking = needed.filter((name) => !hostLibraries.some((one) => one.name === name));
  if (lacking.length > 0)
    throw new Error(`${executable} needs ${lacking.join(', ')}, which a clean host lacks. ${advice}`);
  return {
    isBundled: true,
    executable,
    libraries,
    hostLibraries,
    version,
    licences: licences ?? licencesBeside(executable, version),
    arch,
    names,
    glibc: neededGlibc([executable, ...libraries]),
  };
}

/**
 * Takes the `given` executable, if there is one. Otherwise takes the Node.js that runs this script, unless it
 * is unsupported or unfit and conda-forge has a better one. That one is prepared below `work`.
 */
export function chooseRuntime(given, work) {
  if (given !== undefined) return inspectRuntime({ executable: given });
  const running = { executable: process.execPath };
  try {
    if (supportWarning(process.versions.node) === null) return inspectRuntime(running);
  } catch {
    // The last line throws this error again, unless conda-forge has a Node.js.
  }
  return inspectRuntime(condaRuntime(fetchedMajor, work) ?? running);
}
