/** Copies a server and configures the copy as a standby, for `clone` and `join`. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { sentence } from '../../core/model/reasons.js';
import { withClient } from '../../postgres/client/connect.js';
import { shortRetryInterval } from '../../postgres/voting/observation.js';
import { changeConfiguration } from '../../process/configuration-change.js';
import { lastValue, readConfigurationFile } from '../../process/configuration-file.js';
import { type CopyOutcome, copyFrom } from '../../process/copy/base-copy.js';
import { markStale } from '../../process/copy/stale-mark.js';
import { readUnfinished } from '../../process/copy/unfinished-data.js';
import { removeEntry } from '../../process/files/durable.js';
import { dropMissingGate, gateMissingNote, settingsInFiles } from '../../process/gate-library.js';
import { knownNodes } from '../../process/known-nodes.js';
import { provideMissingCertificate } from '../../process/server-certificate.js';
import {
  environmentBeside,
  serverEnvironment,
  withoutRecoveryTarget,
  writeFirstOptions,
} from '../../process/start-configuration.js';
import { filesWhere } from '../../process/worker-files.js';
import { CommandFailure, exitCodes } from '../../terminal/exit-codes.js';
import { printStderr } from '../../terminal/output.js';
import { isSupervised } from '../../terminal/supervisor.js';
import type { CopyDisplay } from './copy-display.js';
import {
  type CloneSource,
  isOldNode,
  keepsConfiguration,
  primaryConninfo,
  slotInUse,
  upstreamOf,
} from './source.js';
import type { CloneTarget } from './target.js';

export interface Plan {
  readonly checkpoint: 'fast' | 'spread';
  readonly slot: string | null;
  readonly rateLimit: string | null;
  readonly tablespaces: readonly string[];
  readonly settings: Readonly<Record<string, string>>;
}

export interface CopyPlan extends Plan {
  readonly name: string;
  readonly binDirectory: string;
  /** clone_command, or '' for pg_basebackup. */
  readonly command: string;
  /** The operator has given that command with --clone-command, so the source is not copied in its place. */
  readonly isCommandGiven: boolean;
  /** Default: the old data are set aside, if that is possible. */
  readonly keepOld?: boolean;
  /** Makes further changes to the complete copy, before it is moved into place. */
  readonly configure?: (folder: string) => void;
}

export async function copyStandby(
  source: CloneSource,
  target: CloneTarget,
  plan: CopyPlan,
  display: CopyDisplay,
): Promise<CopyOutcome> {
  const breakOff = new AbortController();
  const onSignal = () => breakOff.abort();
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, onSignal);
  const createSlot = plan.slot !== null && (await makesSlot(source.conninfo, plan.slot));
  try {
    if (knownNodes(target.dataDirectory).length > 0) markStale(target.dataDirectory);
    return await copyFrom({
      source: source.conninfo,
      dataDirectory: target.dataDirectory,
      binDirectory: plan.binDirectory,
      command: {
        text: plan.command,
        nodeName: plan.name,
        environment:
          target.configFile === null
            ? serverEnvironment(target.dataDirectory)
            : environmentBeside(target.configFile),
        onStep: printStderr,
        ...(plan.isCommandGiven && !isSupervised() ? {} : { onNoBackup: noteFallback }),
        // Nobody is there to run the command again, and a broken backup must not keep the node out of the cluster.
        ...(isSupervised() ? { onFailure: warnOfFallback } : {}),
      },
      checkpoint: plan.checkpoint,
      tablespaces: plan.tablespaces,
      ...(plan.rateLimit === null ? {} : { rateLimit: plan.rateLimit }),
      ...(plan.slot === null ? {} : { slot: plan.slot }),
      keepConfiguration: keepsConfiguration(source, target),
      keepOld: plan.keepOld ?? true,
      signal: breakOff.signal,
      onProgress: (progress) => display.show(progress),
      finish: (folder) => {
        makeStandby(folder, source, target, plan);
        markStale(folder);
        plan.configure?.(folder);
        const setting = settingsInFiles(folder, target.configFile ?? join(folder, 'postgresql.conf'));
        if (dropMissingGate(folder, plan.binDirectory, setting) !== null)
          printStderr(`note: ${gateMissingNote}`);
        provideMissingCertificate(folder, setting);
      },
    });
  } catch (error) {
    if (createSlot && plan.slot !== null) await dropSlot(source.conninfo, plan.slot);
    const what = breakOff.signal.aborted
      ? 'interrupted'
      : error instanceof Error
        ? error.message
        : String(error);
    throw new CommandFailure(exitCodes.failed, `the copy failed: ${what}`, [
      readUnfinished(target.dataDirectory) === null
        ? `${target.dataDirectory} is unchanged. Fix the cause, and run the same command again.`
        : `No server can start in ${target.dataDirectory} until a copy is complete. Fix the cause, and run the same command again.`,
      ...(plan.command === ''
        ? []
        : ["To copy the running server instead of a backup, add --clone-command ''."]),
    ]);
  } finally {
    display.end();
    for (const signal of ['SIGINT', 'SIGTERM'] as const) process.off(signal, onSignal);
  }
}

const fallbackText = (detail: string): string =>
  sentence({ code: 'clone-command-failed', details: { detail } });
const warnOfFallback = (detail: string): void => printStderr(`warning: ${fallbackText(detail)}`);
const noteFallback = (detail: string): void => printStderr(`note: ${fallbackText(detail)}`);

/** Creates the slot if it is missing. True if it did, so that the caller drops it after a failed copy. */
async function makesSlot(conninfo: string, slot: string): Promise<boolean> {
  return onSource(conninfo, async (query) => {
    const [found] = await query(`select active from pg_replication_slots where slot_name = $1`, [slot]);
    if (found?.['active'] === true) throw slotInUse(slot);
    if (found !== undefined) return false;
    await query('select pg_create_physical_replication_slot($1, true)', [slot]);
    return true;
  });
}

async function dropSlot(conninfo: string, slot: string): Promise<void> {
  try {
    await onSource(conninfo, (query) => query('select pg_drop_replication_slot($1)', [slot]));
  } catch {
    printStderr(`the slot "${slot}" is left on the source: SELECT pg_drop_replication_slot('${slot}')`);
  }
}

type Query = (text: string, values: readonly string[]) => Promise<readonly Record<string, unknown>[]>;

async function onSource<T>(conninfo: string, work: (query: Query) => Promise<T>): Promise<T> {
  return withClient(
    conninfo,
    { applicationName: 'pgkeeper clone', connectTimeoutMs: 10_000 },
    async (client) => {
      return await work(
        async (text, values) => (await client.query<Record<string, unknown>>(text, [...values])).rows,
      );
    },
  );
}

/** Configures the copy as a standby with its own node name. */
function makeStandby(folder: string, source: CloneSource, target: CloneTarget, plan: CopyPlan): void {
  const autoConf = join(folder, 'postgresql.auto.conf');
  const copied = existsSync(autoConf) ? readConfigurationFile(autoConf).entries : [];
  const ownName = lastValue(target.configFile === null ? [] : target.entries, 'pg_keeper.node_name');
  changeConfiguration(autoConf, {
    primary_conninfo: primaryConninfo(source, upstreamOf(source, plan.slot), plan.name),
    primary_slot_name: plan.slot,
    // Remove the settings that the source's worker made for the source.
    'pg_keeper.fenced': null,
    'pg_keeper.diverged': null,
    ...withoutRecoveryTarget(folder),
    synchronous_standby_names: null,
    ...(lastValue(copied, 'wal_retrieve_retry_interval') === shortRetryInterval
      ? { wal_retrieve_retry_interval: null }
      : {}),
    'pg_keeper.node_name': ownName === plan.name ? null : plan.name,
    ...plan.settings,
  });
  if (!isOldNode(source, target))
    for (const name of filesWhere('afterCopy', 'same-node')) removeEntry(join(folder, name));
  writeFirstOptions(folder, plan.binDirectory, target);
}
