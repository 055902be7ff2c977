/**
 * What PostgreSQL's official image does at its first start: the POSTGRES_* variables, and the scripts. They run on the
 * new server before it is moved into the data directory, so a failed script leaves no half-made cluster.
 */
import { accessSync, constants, existsSync, readdirSync, readFileSync } from 'node:fs';
import { mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import pg from 'pg';
import { formatConninfo } from '../core/formats/conninfo.js';
import { withClient } from '../postgres/client/connect.js';
import { removeEntry, replaceFile } from '../process/files/durable.js';
import { describeFailure, runProgram } from '../process/run-command.js';
import { textOf } from '../process/text-of.js';
import { giveTo } from '../setup/host/owner.js';
import { scramVerifier, workerRole } from '../setup/host/password.js';
import { wrongUsage } from '../terminal/exit-codes.js';
import type { Programs } from './node-files.js';
import type { RunOptions } from './options.js';

const usualScripts = '/docker-entrypoint-initdb.d';

/** The value of NAME, or else the contents of the file that NAME_FILE names. */
export function officialVariable(
  name: string,
  value: string | undefined = process.env[name],
): string | undefined {
  const file = process.env[`${name}_FILE`];
  if (value && file) throw wrongUsage(`both ${name} and ${name}_FILE are set; set one`);
  if (file && !existsSync(file)) throw wrongUsage(`${name}_FILE: ${file} does not exist`);
  return (file ? readFileSync(file, 'utf8').replace(/\r?\n$/, '') : value) || undefined;
}

/** Splits POSTGRES_INITDB_ARGS at blanks outside quotes. */
export function initdbArguments(): readonly string[] {
  const words = officialVariable('POSTGRES_INITDB_ARGS')?.match(/(?:"[^"]*"|'[^']*'|[^\s"'])+/g) ?? [];
  return words.map((word) => word.replace(/"([^"]*)"|'([^']*)'/g, '$1$2'));
}

const psql = 'psql -X -v ON_ERROR_STOP=1 --no-password';

/** The shell command for a script, which gets its path as $0. */
function commandFor(path: string): string | null {
  const unpack = { gz: 'gunzip -c', xz: 'xzcat', zst: 'zstd -dc' }[
    /\.sql\.(gz|xz|zst)$/.exec(path)?.[1] ?? ''
  ];
  if (unpack !== undefined) return `set -o pipefail; ${unpack} "$0" | ${psql}`;
  if (path.endsWith('.sql')) return `${psql} -f "$0"`;
  if (!path.endsWith('.sh')) return null;
  try {
    accessSync(path, constants.X_OK);
    return '"$0"';
  } catch {
    return `set -e; docker_process_sql() { ${psql} "$@"; }; . "$0"`;
  }
}

export async function runFirstStart(
  folder: string,
  { initScripts, self, superuserPassword }: RunOptions,
  { owner, binDirectory }: Programs,
  signal: AbortSignal,
): Promise<void> {
  if (initScripts !== undefined && !existsSync(initScripts))
    throw wrongUsage(`--init-scripts ${initScripts} does not exist`);
  const place = initScripts ?? usualScripts;
  const scripts = (existsSync(place) ? readdirSync(place).sort() : []).map((name) => join(place, name));
  const password = officialVariable('POSTGRES_PASSWORD', superuserPassword);
  const given = officialVariable('POSTGRES_USER');
  const [user, database] = [given ?? 'postgres', officialVariable('POSTGRES_DB') ?? given ?? 'postgres'];
  if (user === workerRole) throw wrongUsage(`POSTGRES_USER: the role ${workerRole} belongs to the workers`);
  if (scripts.length === 0 && password === undefined && user === 'postgres' && database === 'postgres')
    return;
  const home = await mkdtemp(join(tmpdir(), 'pgkeeper-first-'));
  giveTo(owner, home);
  const log = join(home, 'log');
  const environment = {
    ...{ PGHOST: home, PGPORT: String(self.port), PGUSER: user, PGDATABASE: database, PGDATA: folder },
    ...{ POSTGRES_USER: user, POSTGRES_DB: database, PATH: `${binDirectory}:${process.env['PATH']}` },
    ...(password === undefined ? {} : { POSTGRES_PASSWORD: password }),
  };
  const control = async (...args: readonly string[]): Promise<void> => {
    const options = { deadlineMs: null, asOwnerOf: folder };
    const result = await runProgram(
      join(binDirectory, 'pg_ctl'),
      [...args, '-D', folder, '-w', '-s'],
      options,
    );
    if (!result.ok)
      throw new Error(`${describeFailure(`pg_ctl ${args[0]}`, result, null)} ${textOf(log).slice(-500)}`);
  };
  try {
    replaceFile(join(home, 'hba'), 'local all all trust\n');
    const overrides = [
      'listen_addresses=',
      `unix_socket_directories=${home}`,
      `hba_file=${home}/hba`,
      'archive_mode=off',
      'synchronous_commit=local',
    ];
    await control('start', '-l', log, '-o', overrides.map((one) => `-c '${one}'`).join(' '));
    const keywords = { host: home, port: String(self.port), user: owner.name, dbname: 'postgres' };
    await withClient(
      formatConninfo(new Map(Object.entries(keywords))),
      { applicationName: 'pgkeeper run', connectTimeoutMs: 60_000 },
      async (client) => {
        const secret = password === undefined ? '' : ` password ${pg.escapeLiteral(scramVerifier(password))}`;
        await client.query(
          `${user === owner.name ? 'alter' : 'create'} role ${pg.escapeIdentifier(user)} superuser login${secret}`,
        );
        if (database !== 'postgres')
          await client.query(
            `create database ${pg.escapeIdentifier(database)} owner ${pg.escapeIdentifier(user)}`,
          );
      },
    );
    for (const script of scripts) {
      const command = commandFor(script);
      process.stdout.write(`${command === null ? 'ignoring' : 'running'} ${script}\n`);
      if (command === null) continue;
      const onOutput = (text: string): boolean => process.stdout.write(text);
      const result = await runProgram('bash', ['-c', command, script], {
        deadlineMs: null,
        asOwnerOf: folder,
        environment,
        onOutput,
        signal,
      });
      if (!result.ok) throw new Error(describeFailure(`the first-start script ${script}`, result, null));
    }
  } finally {
    if (existsSync(join(folder, 'postmaster.pid'))) await control('stop', '-m', 'fast');
    // The next start would repeat the options of this one.
    for (const path of [join(folder, 'postmaster.opts'), home]) removeEntry(path);
  }
}
