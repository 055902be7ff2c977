/**
 * Installs the extension into a test folder with `make -C extension install`. This needs no root and leaves
 * the tested PostgreSQL untouched. PostgreSQL 18 and later find the folder through extension_control_path.
 * For older versions the folder gets a copy of the server's programs, which locate their files relative to
 * themselves.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import {
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { migrationsFolder } from '../../src/postgres/registry/migrations-folder.js';
import type { PostgresInstallation } from '../../src/process/find-postgres.js';

export const packageFolder = dirname(migrationsFolder());

export type ExtensionServer =
  | {
      readonly kind: 'ready';
      readonly installation: PostgresInstallation;
      readonly settings: Readonly<Record<string, string>>;
      /** The folder in which the server looks for extension scripts. */
      readonly scripts: string;
    }
  | { readonly kind: 'impossible'; readonly why: string };

/** Installs the extension's files into `folder`, for a server that will be created later. */
export function installExtension(installation: PostgresInstallation, folder: string): ExtensionServer {
  if (spawnSync('make', ['--version']).status !== 0)
    return { kind: 'impossible', why: 'make is not installed' };
  // Build in a copy, because make writes the combined script next to its sources.
  const source = join(folder, 'extension-source');
  const isBuilt = (path: string) => /extension\/pg_keeper--[^-]+\.sql$|\.s?o$/.test(path);
  cpSync(join(packageFolder, 'extension'), source, {
    recursive: true,
    dereference: true,
    filter: (path) => !isBuilt(path),
  });
  const pgConfig = join(installation.binDirectory, 'pg_config');
  const ask = (what: string, program = pgConfig) =>
    execFileSync(program, [`--${what}`], { encoding: 'utf8' }).trim();
  if (!existsSync(pgConfig)) return { kind: 'impossible', why: `${pgConfig} does not exist` };
  if (!existsSync(ask('pgxs')))
    return { kind: 'impossible', why: `${pgConfig} --pgxs names a file that does not exist` };

  const within = join(folder, 'installation');
  const share = join(within, ask('sharedir'));
  const scripts = join(share, 'extension');
  const install = (...options: string[]) =>
    execFileSync('make', ['-C', source, 'install', ...options], { stdio: 'pipe' });
  if (installation.major >= 18) {
    install(`PG_CONFIG=${pgConfig}`, `DESTDIR=${within}`);
    const settings = { extension_control_path: `${share}:$system` };
    return { kind: 'ready', installation, settings, scripts };
  }
  const binDirectory = copyPrograms(within, ask);
  const copied = join(binDirectory, 'pg_config');
  if (!['sharedir', 'pkglibdir'].every((what) => ask(what, copied).startsWith(within)))
    return {
      kind: 'impossible',
      why: `the programs in ${installation.binDirectory} cannot be relocated`,
    };
  install(`PG_CONFIG=${copied}`);
  return { kind: 'ready', installation: { ...installation, binDirectory }, settings: {}, scripts };
}

/** Copies the server's programs, and links to their shared files and libraries. */
function copyPrograms(within: string, ask: (what: string) => string): string {
  const [bin, share, library] = [ask('bindir'), ask('sharedir'), ask('pkglibdir')];
  const binDirectory = join(within, bin);
  mkdirSync(binDirectory, { recursive: true });
  for (const program of ['postgres', 'initdb', 'pg_ctl', 'pg_config'])
    writeFileSync(join(binDirectory, program), relocated(join(bin, program), within, [share, library]), {
      mode: 0o755,
    });
  linkEntries(share, join(within, share), ['extension']);
  linkEntries(join(share, 'extension'), join(within, share, 'extension'), []);
  // Not one link to the folder: make would install pg_keeper.so into the tested PostgreSQL.
  linkEntries(library, join(within, library), []);
  return binDirectory;
}

/**
 * The program's bytes, with `folders` moved below `within`. conda-forge's programs do not locate their files
 * relative to themselves. Their installer writes the paths into them, with room to spare. Other programs have
 * no such room, and are returned unchanged.
 */
function relocated(program: string, within: string, folders: readonly string[]): Buffer {
  const bytes = readFileSync(program);
  for (const folder of folders) {
    const moved = `${join(within, folder)}\0`;
    const padded = folder.padEnd(moved.length, '\0');
    for (let at = bytes.indexOf(padded); at >= 0; at = bytes.indexOf(padded, at + moved.length))
      bytes.write(moved, at);
  }
  return bytes;
}

/** Skips any pg_keeper files installed on the system, because the test must use its own. */
export function linkEntries(from: string, to: string, except: readonly string[]): void {
  mkdirSync(to, { recursive: true });
  for (const entry of readdirSync(from)) {
    if (!except.includes(entry) && !/^pg_keeper(--|\.)/.test(entry))
      symlinkSync(join(from, entry), join(to, entry));
  }
}
