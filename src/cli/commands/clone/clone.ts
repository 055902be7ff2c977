/**
 * `pgkeeper clone`: makes a local data directory a standby of a running server. preparation.ts checks the
 * source and the target first. Old data is moved aside, and only after the copy is complete.
 */
import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { targetOf, withClient } from '../../../postgres/connect.js';
import { shortRetryInterval } from '../../../postgres/observation.js';
import { changeConfiguration, replaceFile } from '../../../process/configuration-change.js';
import { lastValue, readConfigurationFile } from '../../../process/configuration-file.js';
import { type CopyOutcome, copyFrom } from '../../../process/copy/base-copy.js';
import { withoutRecoveryTarget } from '../../../process/start-configuration.js';
import { CommandFailure, type ExitCode, exitCodes } from '../../terminal/exit-codes.js';
import { formatBytes, printJson, say } from '../../terminal/output.js';
import { CopyDisplay } from './copy-display.js';
import { KeptWal } from './kept-wal.js';
import type { CloneOptions } from './options.js';
import { type Plan, prepareClone } from './preparation.js';
import { type Registered, registerClone } from './register.js';
import {
  type CloneSource,
  isOldNode,
  keepsConfiguration,
  primaryConninfo,
  slotInUse,
  upstreamOf,
} from './source.js';
import type { CloneTarget } from './target.js';

export async function runClone(options: CloneOptions): Promise<ExitCode> {
  const ready = await prepareClone(options);
  const { target, source, name, plan, binDirectory } = ready;
  const keepsWal = options.register === true && options.slot === undefined;
  const kept = keepsWal ? await KeptWal.on(upstreamOf(source, null), target.dataDirectory) : null;
  try {
    const display = new CopyDisplay();
    const { host, port } = targetOf(source.conninfo);
    say(
      `copying ${host}:${port} (${formatBytes(source.bytes) ?? 'size unknown'}) to ${target.dataDirectory}`,
    );
    const outcome = await copy(source, target, { ...plan, name, binDirectory }, display);
    // Report the old data now, because starting the server may still fail.
    const old = keepOrRemove(outcome.old, options.removeOld === true);
    if (old !== null) say(`the old data is in ${old}; remove it when you do not need it any more`);
    const registered = options.register
      ? await registerClone({ source, target, name, binDirectory, options, slot: plan.slot })
      : null;
    return finish(options, target, name, { ...outcome, old }, registered, display);
  } finally {
    kept?.end();
  }
}

interface CopyPlan extends Plan {
  readonly name: string;
  readonly binDirectory: string;
}

async function copy(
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
    return await copyFrom({
      source: source.conninfo,
      dataDirectory: target.dataDirectory,
      binDirectory: plan.binDirectory,
      checkpoint: plan.checkpoint,
      tablespaces: plan.tablespaces,
      ...(plan.rateLimit === null ? {} : { rateLimit: plan.rateLimit }),
      ...(plan.slot === null ? {} : { slot: plan.slot }),
      keepConfiguration: keepsConfiguration(source, target),
      keepOld: true,
      signal: breakOff.signal,
      onProgress: (progress) => display.show(progress),
      finish: (folder) => makeStandby(folder, source, target, plan),
    });
  } catch (error) {
    if (createSlot && plan.slot !== null) await dropSlot(source.conninfo, plan.slot);
    const what = breakOff.signal.aborted
      ? 'interrupted'
      : error instanceof Error
        ? error.message
        : String(error);
    throw new CommandFailure(exitCodes.failed, `the copy failed: ${what}`, [
      'The partial copy was removed. Run the same command again.',
    ]);
  } finally {
    display.end();
    for (const signal of ['SIGINT', 'SIGTERM'] as const) process.off(signal, onSignal);
  }
}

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
    say(`the slot "${slot}" is left on the source: SELECT pg_drop_replication_slot('${slot}')`);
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
    primary_conninfo: primaryConninfo(source.conninfo, upstreamOf(source, plan.slot), plan.name),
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
  if (!isOldNode(source, target)) rmSync(join(folder, 'pgkeeper.guard'), { force: true });
  // pg_ctl and the worker find the programs and the configuration through postmaster.opts. They need it
  // before the first start too.
  const { dataDirectory, configFile } = target;
  const config = configFile === null ? '' : ` "-c" "config_file=${configFile}"`;
  replaceFile(
    join(folder, 'postmaster.opts'),
    `${join(plan.binDirectory, 'postgres')} "-D" "${dataDirectory}"${config}\n`,
  );
}

function finish(
  options: CloneOptions,
  target: CloneTarget,
  name: string,
  outcome: CopyOutcome,
  registered: Registered | null,
  display: CopyDisplay,
): ExitCode {
  const { dataDirectory, configFile } = target;
  const { old } = outcome;
  say(
    `${dataDirectory} is a standby named ${name} now, by ${outcome.how}, in ${Math.round(display.tookMs / 1000)} s`,
  );
  if (registered === null) {
    const place = configFile === null ? `-D ${dataDirectory}` : `its service (configuration: ${configFile})`;
    say(
      `next: start the server (${place}) and its worker, then pgkeeper add-node ${name} CONNINFO, if it is not registered already`,
    );
  } else say(registered.sentence);
  if (options.json === true)
    printJson({
      node: name,
      dataDirectory,
      how: outcome.how,
      bytes: display.doneBytes,
      tookMs: Math.round(display.tookMs),
      old,
      registered: registered?.registered ?? false,
      voting: registered?.voting ?? false,
    });
  return registered?.exitCode ?? exitCodes.done;
}

function keepOrRemove(old: string | null, remove: boolean): string | null {
  if (old === null || !remove) return old;
  rmSync(old, { recursive: true, force: true });
  return null;
}
