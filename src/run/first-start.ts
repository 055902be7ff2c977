/**
 * What PostgreSQL's official image does at its first start: the POSTGRES_* variables, and the scripts. They run on the
 * new server before it is moved into the data directory, so a failed script leaves no half-made cluster.
 */
import { accessSync, constants, existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import pg from 'pg';
import { withClient } from '../postgres/client/connect.js';
import { removeEntry } from '../process/files/durable.js';
import { withPrivateServer, withSocketFolder } from '../process/private-server.js';
import { describeFailure, runProgram } from '../process/run-command.js';
import { textOf } from '../process/text-of.js';
import { scramVerifier, workerRole } from '../setup/host/password.js';
import { wrongUsage } from '../terminal/exit-codes.js';
import { withoutByteOrderMark } from '../text/byte-order-mark.js';
import type { Programs } from './node-files.js';
import { officialVariable } from './official-variables.js';
import type { RunOptions } from './options.js';

const usualScripts = '/docker-entrypoint-initdb.d';

const psql = 'psql -X -v ON_ERROR_STOP=1 --no-password';

/** The shell command for a script, which gets its path as $0. */
function commandFor(path: string): string | null {
  const unpack = { gz: 'gunzip -c', xz: 'xzcat', zst: 'zstd -dc' }[
    /\.sql\.(gz|xz|zst)$/.exec(path)?.[1] ?? ''
  ];
  if (unpack !== undefined) return `set -o pipefail; ${unpack} "$0" | ${psql}`;
  if (path.endsWith('.sql')) return `${psql} -f "$0"`;
  if (!path.endsWith('.sh')) return null;
  // psql skips a byte order mark. The shell would take it for a part of the first command.
  const text = textOf(path);
  const rest = withoutByteOrderMark(text) === text ? null : 'tail -c +4 "$0"';
  try {
    accessSync(path, constants.X_OK);
    return rest === null ? '"$0"' : `bash -c "$(${rest})" "$0"`;
  } catch {
    return `set -e; docker_process_sql() { ${psql} "$@"; }; . ${rest === null ? '"$0"' : `<(${rest})`}`;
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
  const environment = {
    ...{ PGPORT: String(self.port), PGUSER: user, PGDATABASE: database, PGDATA: folder },
    ...{ POSTGRES_USER: user, POSTGRES_DB: database, PATH: `${binDirectory}:${process.env['PATH']}` },
    ...(password === undefined ? {} : { POSTGRES_PASSWORD: password }),
  };
  const args = ['--archive_mode=off', '--synchronous_commit=local'];
  await withSocketFolder(folder, 'first', (sockets) =>
    withPrivateServer(
      { name: 'the new server', folder, sockets, binDirectory, port: self.port, args },
      async (server) => {
        await server.untilUp(signal);
        await withClient(
          server.conninfo(owner.name, 'postgres'),
          { applicationName: 'pgkeeper run', connectTimeoutMs: 60_000 },
          async (client) => {
            const secret =
              password === undefined ? '' : ` password ${pg.escapeLiteral(scramVerifier(password))}`;
            await client.query(
              `${user === owner.name ? 'alter' : 'create'} role ${pg.escapeIdentifier(user)} superuser login${secret}`,
            );
            if (database !== 'postgres')
              await client.query(
                `create database ${pg.escapeIdentifier(database)} owner ${pg.escapeIdentifier(user)}`,
              );
          },
        );
        for (const script of scripts)
          await runScript(script, folder, { ...environment, PGHOST: sockets }, signal);
      },
    ),
  );
  // The next start would repeat the options of this one.
  removeEntry(join(folder, 'postmaster.opts'));
}

async function runScript(
  script: string,
  folder: string,
  environment: Readonly<Record<string, string>>,
  signal: AbortSignal,
): Promise<void> {
  const command = commandFor(script);
  process.stdout.write(`${command === null ? 'ignoring' : 'running'} ${script}\n`);
  if (command === null) return;
  const onOutput = (text: string): boolean => process.stdout.write(text);
  const options = { deadlineMs: null, asOwnerOf: folder, environment, onOutput, signal };
  const result = await runProgram('bash', ['-c', command, script], options);
  if (!result.ok) throw new Error(describeFailure(`the first-start script ${script}`, result, null));
}
