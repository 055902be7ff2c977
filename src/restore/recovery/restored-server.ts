/**
 * The private server of a restored backup, which reaches nobody. It reads none of the backup's configuration files,
 * archives nothing, and starts no background worker, so no subscription and no scheduler runs.
 */

import { join } from 'node:path';
import { since } from '../../core/formats/postgres-versions.js';
import type { SettingValues } from '../../host/machine/options.js';
import { readDataMajor } from '../../process/data-version.js';
import { configurePrivateServer, type PrivateServerOptions } from '../../process/private-server.js';
import { describeFailure, runProgram } from '../../process/run-command.js';
import { messageOf } from '../../text/error-text.js';
import { isFetchMark } from './fetch-log.js';
import type { Warnings } from './warnings.js';

export interface PrivateServerPaths {
  /** Holds the data. Its postgresql.auto.conf must be empty. */
  readonly folder: string;
  /** The private server's temporary folder. */
  readonly sockets: string;
  readonly binDirectory: string;
  readonly environment: Readonly<Record<string, string>>;
  readonly signal: AbortSignal;
  readonly warnings: Warnings;
  /** These replace the settings of the backup. */
  readonly overrides?: SettingValues;
  /** Tablespaces that the WAL creates are put into `folder`. */
  readonly confinesTablespaces?: boolean;
}

const isolation = {
  // Without hot standby, recovery does not demand the limits of the old master.
  hot_standby: 'off',
  max_worker_processes: '0',
  max_logical_replication_workers: '0',
  autovacuum: 'off',
  // A start without this would delete the commit times.
  track_commit_timestamp: 'on',
  log_timezone: 'GMT',
  timezone: 'GMT',
};

export function restoredServer(
  { folder, sockets, binDirectory, environment, warnings, overrides }: PrivateServerPaths,
  settings: SettingValues,
  onLine: (line: string) => void = () => undefined,
): PrivateServerOptions {
  // A login trigger may write, which fails in a read-only copy, or may reach outside.
  const triggers = readDataMajor(folder) >= since.loginTriggers ? { event_triggers: 'off' } : {};
  return {
    ...{ name: 'the restored server', folder, sockets, binDirectory, environment },
    settings: { ...settings, ...overrides, ...isolation, ...triggers },
    isNoise: isFetchMark,
    onLine: (line) => {
      warnings.ofServer(line);
      onLine(line);
    },
  };
}

/** Runs a query for one text in single-user mode, which needs no role. The server must be stopped. Null without a row. */
export async function querySingleUser(
  place: PrivateServerPaths,
  settings: SettingValues,
  query: string,
): Promise<string | null> {
  const { folder, binDirectory, environment } = place;
  const sql = `set search_path = pg_catalog; select '=' || coalesce(encode(convert_to((${query.replaceAll('\n', ' ')}), 'UTF8'), 'hex'), '') as answer`;
  const single = ['--single', ...configurePrivateServer(restoredServer(place, settings)), 'template1'];
  const args = ['-c', 'printf "%s\\n" "$0" | "$@"', sql, join(binDirectory, 'postgres'), ...single];
  const result = await runProgram('/bin/sh', args, {
    timeoutMs: null,
    asOwnerOf: folder,
    environment,
    readsAll: true,
  });
  const answer = /answer = "=([0-9a-f]*)"/.exec(result.output)?.[1];
  if (answer === undefined) throw new Error(describeFailure('a query of the restored server', result, null));
  return Buffer.from(answer, 'hex').toString() || null;
}

/** The oldest superuser that can log in. */
export async function firstSuperuser(place: PrivateServerPaths, settings: SettingValues): Promise<string> {
  const sql = `select encode(namesend(rolname), 'hex') from pg_authid where rolsuper and rolcanlogin order by oid limit 1`;
  const name = await querySingleUser(place, settings, sql).catch((error: unknown) => {
    throw new Error(`${messageOf(error)}; name a superuser with -U`);
  });
  if (name === null) throw new Error('the backup has no superuser that can log in');
  return Buffer.from(name, 'hex').toString();
}
