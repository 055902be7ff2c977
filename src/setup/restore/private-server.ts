/**
 * Runs a restored backup in a server that reaches nobody. It reads none of the backup's configuration files, has
 * no port, archives nothing, and starts no background worker, so no subscription and no scheduler runs.
 */
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { formatConninfo } from '../../core/formats/conninfo.js';
import { settingLine } from '../../process/configuration-change.js';
import { replaceFile } from '../../process/files/durable.js';
import { serverProcesses } from '../../process/processes.js';
import { bytesOfText } from '../../process/raw-text.js';
import { type CommandResult, describeFailure, runProgram } from '../../process/run-command.js';
import { textOf } from '../../process/text-of.js';
import type { SettingValues } from '../host/options.js';
import { isFetchMark } from './fetch-log.js';
import type { Warnings } from './warnings.js';

export interface PrivatePlace {
  /** Holds the data. Its postgresql.auto.conf must be empty. */
  readonly folder: string;
  /** A private temporary folder, for the configuration and the socket. */
  readonly home: string;
  readonly binDirectory: string;
  readonly environment: Readonly<Record<string, string>>;
  readonly signal: AbortSignal;
  readonly warnings: Warnings;
}

const port = '5432';
const pollMs = 50;
const keptLines = 200;

export function privateConninfo({ home }: PrivatePlace, user: string, dbname: string): string {
  return formatConninfo(new Map(Object.entries({ host: home, port, user, dbname })));
}

function configure({ home }: PrivatePlace, settings: SettingValues): string {
  const all = {
    ...settings,
    port,
    listen_addresses: '',
    unix_socket_directories: home,
    hba_file: join(home, 'pg_hba.conf'),
    ident_file: join(home, 'pg_ident.conf'),
    // Without hot standby, recovery does not demand the limits of the old master.
    hot_standby: 'off',
    max_worker_processes: '0',
    max_logical_replication_workers: '0',
    autovacuum: 'off',
    // A start without this would delete the commit times.
    track_commit_timestamp: 'on',
    lc_messages: 'C',
    log_line_prefix: '',
    log_timezone: 'GMT',
    timezone: 'GMT',
  };
  replaceFile(all.hba_file, 'local all all trust\n');
  replaceFile(all.ident_file, '');
  const lines = Object.entries(all).map(([name, value]) => `${settingLine(name, value)}\n`);
  replaceFile(join(home, 'postgresql.conf'), bytesOfText(lines.join('')));
  return `config_file=${join(home, 'postgresql.conf')}`;
}

export class PrivateServer {
  /** The last lines of its log. */
  log: readonly string[] = [];
  readonly #place: PrivatePlace;
  readonly #result: Promise<CommandResult>;
  #isReady = false;
  #hasEnded = false;

  constructor(
    place: PrivatePlace,
    settings: SettingValues,
    onLine: (line: string) => void = () => undefined,
  ) {
    this.#place = place;
    let rest = '';
    const onOutput = (text: string): void => {
      const lines = (rest + text).split('\n');
      rest = lines.pop() ?? '';
      this.log = [...this.log, ...lines.filter((line) => !isFetchMark(line))].slice(-keptLines);
      this.#isReady ||= lines.includes('LOG:  database system is ready to accept connections');
      for (const line of lines) {
        place.warnings.ofServer(line);
        onLine(line);
      }
    };
    const { folder, binDirectory, environment } = place;
    const args = ['-D', folder, '-c', configure(place, settings)];
    const options = { deadlineMs: null, asOwnerOf: folder, environment, onOutput };
    this.#result = runProgram(join(binDirectory, 'postgres'), args, options).finally(() => {
      this.#hasEnded = true;
    });
  }

  /** Waits until recovery has ended and the server takes sessions. False if it has exited instead. */
  async isUp(onPoll: () => void = () => undefined): Promise<boolean> {
    for (; !this.#isReady && !this.#hasEnded; await delay(pollMs)) {
      if (this.#place.signal.aborted) await this.stop('SIGQUIT');
      else onPoll();
    }
    this.#place.signal.throwIfAborted();
    return !this.#hasEnded;
  }

  /** SIGINT is a fast shutdown, and SIGQUIT an immediate one. False unless the server has exited without an error. */
  async stop(signal: 'SIGINT' | 'SIGQUIT'): Promise<boolean> {
    const { folder } = this.#place;
    for (; !this.#hasEnded; await delay(pollMs)) {
      const pid = Number.parseInt(textOf(join(folder, 'postmaster.pid')), 10);
      if (!serverProcesses(folder).some((one) => one.pid === pid)) continue;
      process.kill(pid, signal);
      break;
    }
    return (await this.#result).ok;
  }

  async shutDown(): Promise<void> {
    if (!(await this.stop('SIGINT')))
      throw new Error(`the restored server did not shut down cleanly: ${complaintsIn(this.log)}`);
  }
}

export function complaintsIn(log: readonly string[]): string {
  const first = log.findIndex((line) => /^(FATAL|PANIC): /.test(line));
  const lines =
    first < 0 ? log.slice(-3) : log.slice(first, first + 3).filter((line) => !line.startsWith('LOG:'));
  return lines.join(' | ');
}

/** The role that initdb made. Single-user mode needs no role to find it. The server must be stopped. */
export async function firstSuperuser(place: PrivatePlace, settings: SettingValues): Promise<string> {
  const { folder, binDirectory, environment } = place;
  const sql = `select pg_catalog.encode(pg_catalog.namesend(rolname), 'hex') as superuser from pg_catalog.pg_authid where oid operator(pg_catalog.=) 10`;
  const script = 'printf "%s\\n" "$1" | "$2" --single -D "$3" -c "$4" template1';
  const args = ['-c', script, 'sh', sql, join(binDirectory, 'postgres'), folder, configure(place, settings)];
  const result = await runProgram('/bin/sh', args, {
    deadlineMs: null,
    asOwnerOf: folder,
    environment,
    readsAll: true,
  });
  const name = /superuser = "([0-9a-f]+)"/.exec(result.output)?.[1];
  if (name === undefined)
    throw new Error(`${describeFailure('looking for a superuser', result, null)}; name one with -U`);
  return Buffer.from(name, 'hex').toString();
}
