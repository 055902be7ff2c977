/**
 * A server that knows the extension, without touching the PostgreSQL that is tested and without root: `make -C extension install`, as an
 * administrator would do it, into a folder of its own. From PostgreSQL 18 on extension_control_path leads there; before, the folder
 * holds a copy of the server's programs, which look for their files relative to themselves.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { copyFileSync, cpSync, existsSync, mkdirSync, readdirSync, symlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { migrationsFolder } from '../../src/postgres/migrations.js';
import type { PostgresInstallation } from '../../src/process/find-postgres.js';

export const packageFolder = dirname(migrationsFolder());

export type ExtensionServer =
  | {
      readonly kind: 'ready';
      readonly installation: PostgresInstallation;
      readonly settings: Readonly<Record<string, string>>;
      /** Where the server looks for scripts of extensions. */
      readonly scripts: string;
    }
  | { readonly kind: 'impossible'; readonly why: string };

/** Installs the extension's files for a server that is yet to be made; everything goes into `folder`. */
export function installExtension(installation: PostgresInstallation, folder: string): ExtensionServer {
  if (spawnSync('make', ['--version']).status !== 0)
    return { kind: 'impossible', why: 'there is no make on this machine' };
  // Its own copy: make leaves the joined script beside its parts.
  const source = join(folder, 'extension-source');
  const isBuilt = (path: string) => /extension\/pg_keeper--[^-]+\.sql$/.test(path);
  cpSync(join(packageFolder, 'extension'), source, {
    recursive: true,
    dereference: true,
    filter: (path) => !isBuilt(path),
  });
  const pgConfig = join(installation.binDirectory, 'pg_config');
  const ask = (what: string, program = pgConfig) =>
    execFileSync(program, [`--${what}`], { encoding: 'utf8' }).trim();
  if (!existsSync(pgConfig)) return { kind: 'impossible', why: `there is no ${pgConfig}` };
  if (!existsSync(ask('pgxs')))
    return { kind: 'impossible', why: `${pgConfig} --pgxs names a file that is not there` };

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
  if (ask('sharedir', copied) !== share)
    return {
      kind: 'impossible',
      why: `the programs of ${installation.binDirectory} find their files only where they are`,
    };
  install(`PG_CONFIG=${copied}`);
  return { kind: 'ready', installation: { ...installation, binDirectory }, settings: {}, scripts };
}

/** With links to everything beside them. */
function copyPrograms(within: string, ask: (what: string) => string): string {
  const [bin, share, library] = [ask('bindir'), ask('sharedir'), ask('pkglibdir')];
  const binDirectory = join(within, bin);
  mkdirSync(binDirectory, { recursive: true });
  for (const program of ['postgres', 'initdb', 'pg_ctl', 'pg_config'])
    copyFileSync(join(bin, program), join(binDirectory, program));
  linkEntries(share, join(within, share), ['extension']);
  linkEntries(join(share, 'extension'), join(within, share, 'extension'), []);
  mkdirSync(dirname(join(within, library)), { recursive: true });
  symlinkSync(library, join(within, library));
  return binDirectory;
}

/** Of this extension's own files, should the system have them, none is linked: they are what is tested. */
function linkEntries(from: string, to: string, except: readonly string[]): void {
  mkdirSync(to, { recursive: true });
  for (const entry of readdirSync(from)) {
    if (!except.includes(entry) && !/^pg_keeper(--|\.)/.test(entry))
      symlinkSync(join(from, entry), join(to, entry));
  }
}
