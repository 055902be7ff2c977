// Checks that a Node.js executable can be bundled, and finds its licence.
import { existsSync, readFileSync, realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { output } from './files.mjs';

const advice = 'Unpack an official Linux build of Node.js, and pass its bin/node with --node';
/** Node's name of a processor -> the names that dpkg and rpm use. */
const architectures = { x64: { deb: 'amd64', rpm: 'x86_64' }, arm64: { deb: 'arm64', rpm: 'aarch64' } };
/** The libraries of glibc and GCC, which every supported host has. */
const baseLibrary = /^lib(c|m|dl|rt|pthread|gcc_s|stdc\+\+)\.so\./;
/** Where the official archives and NodeSource's packages keep the licence, relative to bin/. */
const licencePaths = ['../LICENSE', '../share/doc/nodejs/LICENSE', '../share/doc/node/LICENSE'];

function identify(executable) {
  try {
    const facts = 'JSON.stringify([process.versions.node, process.platform, process.arch])';
    const [version, platform, arch] = JSON.parse(output(executable, ['-p', facts]));
    return { version, platform, arch };
  } catch {
    throw new Error(`${executable} is not a Node.js that runs on this machine. ${advice}`);
  }
}

/** The oldest glibc that runs the executable: the newest symbol version that it refers to. */
function neededGlibc(executable) {
  const symbols = readFileSync(executable, 'latin1').matchAll(/\0GLIBC_2\.(\d+)/g);
  return `2.${Math.max(...[...symbols].map(([, minor]) => Number(minor)))}`;
}

export function inspectRuntime(path) {
  const { version, platform, arch } = identify(path);
  const executable = realpathSync(path);
  const [major, minor] = version.split('.').map(Number);
  if (major < 20 || (major === 20 && minor < 19))
    throw new Error(`${executable} is Node.js ${version}, and 20.19 or newer is needed. ${advice}`);
  if (platform !== 'linux' || architectures[arch] === undefined)
    throw new Error(`packages are built on Linux, on x64 or arm64. This is ${platform} on ${arch}`);
  const libraries = [...output('ldd', [executable]).matchAll(/^\s*(lib\S+) =>/gm)].map(([, name]) => name);
  const foreign = libraries.filter((name) => !baseLibrary.test(name));
  if (foreign.length > 0)
    throw new Error(`${executable} needs ${foreign.join(', ')}, which a clean host lacks. ${advice}`);
  const licence = licencePaths
    .map((name) => join(dirname(executable), name))
    .find((file) => existsSync(file) && readFileSync(file, 'utf8').startsWith('Node.js is licensed'));
  if (licence === undefined) throw new Error(`the licence of ${executable} was not found. ${advice}`);
  return { executable, version, licence, arch, names: architectures[arch], glibc: neededGlibc(executable) };
}
