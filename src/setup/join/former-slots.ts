/**
 * `pgkeeper join`: moves an adopted standby off the slot that its former manager made, and drops such slots.
 * No node would make them again, so the standby could not follow the next master, and they would keep WAL for ever.
 */

import type pg from 'pg';
import { connect } from '../../cluster/connection/session.js';
import { slotNameOf } from '../../core/formats/slot-names.js';
import type { Step } from '../../host/machine/plan.js';
import { removeSettings } from '../../host/machine/server-settings.js';
import { managersSlot } from '../../host/node/former-manager.js';
import { directoryAt } from '../../host/node/local-server.js';
import { readReplayProgress } from '../../host/standby/streaming.js';
import { pollUntil } from '../../poll-until.js';
import { lastValue } from '../../process/configuration-file.js';
import { reloadBySignal } from '../../process/reload.js';
import { parseSetting, settingsTable } from '../../settings/settings.js';
import type { PreparedJoin } from './preparation.js';
import { type JoinOptions, onPresentMaster, withPassword } from './source.js';

interface FormerSlots {
  /** The master keeps the slots of the standbys that have not joined yet. */
  readonly onMaster: readonly string[];
  readonly isOnStandby: (slot: string) => boolean;
}

function formerSlotsOf(
  { target, copies, source }: PreparedJoin,
  { name, replacesPatroni }: JoinOptions,
): FormerSlots | null {
  if (replacesPatroni !== undefined) {
    const { members, slotOf, logicalCopies } = replacesPatroni;
    const onMaster = [name, ...source.nodes.map((node) => node.name)].map(slotOf);
    const onStandby = [...onMaster, ...members.map(slotOf), ...logicalCopies];
    return { onMaster, isOnStandby: (slot) => onStandby.includes(slot) };
  }
  const own = lastValue(target.entries, 'primary_slot_name') ?? '';
  return !copies && managersSlot.test(own)
    ? { onMaster: [own], isOnStandby: (slot) => managersSlot.test(slot) }
    : null;
}

export function formerSlotSteps(ready: PreparedJoin, options: JoinOptions): readonly Step[] {
  const former = formerSlotsOf(ready, options);
  if (former === null) return [];
  const run = async (): Promise<void> => {
    await onPresentMaster(ready.source, async ({ client }) => {
      await untilWalIsKept(client, ready, options.name);
      await leaveSlot(ready.server.dataDirectory, former);
      await dropOnMaster(client, ready, former.onMaster);
    });
    for (const conninfo of new Set([ready.conninfo, ...ready.source.nodes.map((node) => node.conninfo)]))
      await dropOnStandby(withPassword(conninfo, ready.source.password), former);
  };
  return [{ text: `drop the former manager's slots for ${options.name}`, run }];
}

/** The master's worker makes a node's slot within this time, unless manage_slots is off. */
const newSlotTimeoutMs = 15_000;

/** The new slot begins at the last checkpoint. A standby that is further behind still needs the old one. */
async function untilWalIsKept(client: pg.Client, { server }: PreparedJoin, name: string): Promise<void> {
  const sql = `select s.restart_lsn is not null as "hasSlot", coalesce(r.flush_lsn >= s.restart_lsn, false) as "isKept",
      current_setting('pg_keeper.manage_slots', true) as manages,
      exists (select from pg_stat_activity where application_name like 'pgk master:%') as "hasWorker"
    from (select) one left join pg_replication_slots s on s.slot_name = $1
      left join pg_stat_replication r on r.application_name = $2`;
  const until = performance.now() + newSlotTimeoutMs;
  const isSafe = await pollUntil(
    { progress: () => readReplayProgress(server.dataDirectory), timeoutMs: server.timeoutMs, everyMs: 100 },
    async () => {
      const { hasSlot, isKept, manages, hasWorker } = (await client.query(sql, [slotNameOf(name), name]))
        .rows[0];
      const isComing = hasWorker && parseSetting(settingsTable.manageSlots, manages);
      return hasSlot ? isKept : !isComing || performance.now() > until;
    },
  );
  if (isSafe === null) throw new Error(`${name} has not received the WAL up to the start of its new slot`);
}

async function leaveSlot(dataDirectory: string, { isOnStandby }: FormerSlots): Promise<void> {
  removeSettings(
    directoryAt(dataDirectory),
    (name, value) => name === 'primary_slot_name' && isOnStandby(value),
  );
  await reloadBySignal(dataDirectory);
}

/** A slot stays active for a moment after its standby has reloaded. */
async function dropOnMaster(
  client: pg.Client,
  { server }: PreparedJoin,
  slots: readonly string[],
): Promise<void> {
  const isGone = await pollUntil({ timeoutMs: server.timeoutMs, everyMs: 100 }, async () => {
    return (await dropUnused(client, (slot) => slots.includes(slot))) === 0;
  });
  if (isGone === null)
    throw new Error(`a client still streams from the master through ${slots.join(' or ')}`);
}

/** A node that is down keeps its slots, and `check` names them when they grow. */
async function dropOnStandby(conninfo: string, { isOnStandby }: FormerSlots): Promise<void> {
  const session = await connect(conninfo).catch(() => null);
  if (session === null) return;
  try {
    const { rows } = await session.client.query('select where pg_is_in_recovery()');
    if (rows.length > 0) await dropUnused(session.client, isOnStandby);
  } finally {
    await session.client.end().catch(() => undefined);
  }
}

/** Returns how many of the slots were there. */
async function dropUnused(client: pg.Client, isFormer: (slot: string) => boolean): Promise<number> {
  const { rows } = await client.query<{ name: string; active: boolean }>(
    `select slot_name as name, active from pg_replication_slots s where to_jsonb(s) ->> 'synced' is distinct from 'true'`,
  );
  const former = rows.filter(({ name }) => isFormer(name));
  for (const { name } of former.filter(({ active }) => !active))
    await client
      .query('select pg_drop_replication_slot($1)', [name])
      .catch((error: { readonly code?: string }) => {
        // A worker or another join has dropped it, or is using it.
        if (error.code !== '42704' && error.code !== '55006') throw error;
      });
  return former.length;
}
