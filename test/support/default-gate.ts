/** Gives test clusters the commit gate and worker_grace, as users have them. Without a compiler, they lack the gate. */

import type { PostgresInstallation } from '../../src/process/find-postgres.js';
import { gateLibrary, preloadSetting, withGate } from '../../src/process/gate-library.js';
import type { ClusterOptions } from '../../src/testbed/cluster.js';
import { parseDuration } from '../../src/text/duration.js';
import { gateFolder, gateSettings } from './gate-module.js';

export interface GateOption {
  /** False for a test about a cluster without the gate. */
  readonly gate?: boolean;
}

/** For a cluster that is set up by hand. worker_grace is 2 T, so that a test of a lost worker does not wait a minute. */
export function withDefaultGate(options: ClusterOptions & GateOption): ClusterOptions {
  const folder = options.gate === false ? null : gateFolder(options.installation);
  if (folder === null) return options;
  const keepalive = parseDuration(options.keepaliveTime ?? '5s');
  if (keepalive.kind === 'problem') throw new Error(keepalive.message);
  const settings = {
    ...gateSettings(folder),
    'pg_keeper.worker_grace': `${2 * keepalive.ms * (options.keepaliveCount ?? 3)}ms`,
    ...options.settings,
    [preloadSetting]: withGate(options.settings?.[preloadSetting] ?? ''),
  };
  return { ...options, settings };
}

/**
 * The options with which `init`, `join` and `run` find the gate. A fetched PostgreSQL needs none, because the runner has
 * installed the gate there. `given` are the command's other arguments, whose dynamic_library_path wins.
 */
export function gateOptions(installation: PostgresInstallation, given: readonly string[]): readonly string[] {
  if (given.some((one) => one.startsWith('dynamic_library_path='))) return [];
  const isFetched = installation.binDirectory.startsWith(`${process.env['PGKEEPER_TEST_PROGRAMS']}/`);
  if (isFetched && gateLibrary(installation.binDirectory, () => undefined) === 'installed') return [];
  const folder = gateFolder(installation);
  return folder === null ? [] : ['--set', `dynamic_library_path=${folder}:$libdir`];
}

/** `run` loads the module by itself only from $libdir, where the image has it. */
export const loadsModule = ['--set', `${preloadSetting}=pg_keeper`];

interface Queryable {
  query(sql: string): Promise<unknown>;
}

/** Lets a server commit that no worker has made master, by the steps in the hint of the gate's error. */
export async function withGateOff(server: Queryable, work: () => Promise<unknown>): Promise<void> {
  const alter = async (clause: string): Promise<void> => {
    // A server without the module has no gate, and may not know its setting.
    await server.query(`alter system ${clause}`).catch((error: { code?: string }) => {
      if (error.code !== '42704') throw error;
    });
    await server.query('select pg_reload_conf()');
  };
  await alter('set pg_keeper.gate = off');
  await work();
  await alter('reset pg_keeper.gate');
}

/** Commits on such a server, without waiting for a standby. */
export function commitPastGate(server: Queryable, sql: string): Promise<void> {
  return withGateOff(server, () => server.query(`set synchronous_commit = local; ${sql}`));
}

/** The last line of `check` for a healthy cluster. Without a compiler, it warns of the missing gate. */
export function healthySummary(installation: PostgresInstallation, otherWarnings = 0): RegExp {
  const warnings = otherWarnings + (gateFolder(installation) === null ? 1 : 0);
  return new RegExp(`\\b0 problems, ${warnings} warnings?\\b`);
}
