/** Reads the changes of master from the view pgkeeper.history. It works on any node. */
import type pg from 'pg';
import { formatLsn, parseLsn } from '../../core/formats/lsn.js';
import { isoTimeSql, queriesWithin, type Unavailable, unavailableBy } from '../client/optional-objects.js';

/** The values of `history.reason`, each with its text for people. */
const changeReasons = {
  crash: 'crash',
  shutdown: 'shutdown',
  'hung-server': 'hung server',
  'unusable-server': 'unusable server',
  'silent-master': 'silent master',
  'silent-worker': 'silent worker',
  'lost-lease': 'lost lease',
  switchover: 'switchover',
  'operator-failover': 'manual failover',
  upgrade: 'major upgrade',
} as const;

export type ChangeReason = keyof typeof changeReasons;

/** A newer registry may have more reasons than this program. */
export function reasonText(reason: ChangeReason): string {
  return changeReasons[reason] ?? reason;
}

/** An event of the old or the new master during a change. */
export interface ChangeStep {
  /** ISO 8601, by the clock of `node`. */
  readonly at: string;
  /** Time since the new master's first step. Null for the old master's steps, which have another clock. */
  readonly offsetMs: number | null;
  readonly node: string;
  readonly code: string;
  readonly sentence: string;
}

/** Null means that the stored events do not show the value. */
export interface MasterChange {
  /** When the new master began to acknowledge commits: ISO 8601, by its clock. */
  readonly at: string;
  readonly epoch: number;
  readonly from: string | null;
  readonly to: string;
  readonly reason: ChangeReason | null;
  /** How long there was no master, as the new master saw it. */
  readonly downtimeMs: number | null;
  /** The timeline that the promotion created. */
  readonly timeline: number | null;
  /** The WAL position of the new master when it was promoted, such as 0/3000060. */
  readonly lsn: string | null;
  /** Empty unless requested. The old master's steps come first, then the new master's, each in order. */
  readonly steps: readonly ChangeStep[];
}

export interface HistoryOptions {
  /** For the whole call. When it passes, the client is closed and the call throws. */
  readonly timeoutMs: number;
  /** Read only the newest changes. The default is 100. */
  readonly limit?: number;
  readonly steps?: boolean;
}

export type History =
  | {
      readonly kind: 'history';
      /** Oldest first. */
      readonly changes: readonly MasterChange[];
      /** True if `limit` left out older changes. */
      readonly hasOlder: boolean;
    }
  | Unavailable;

/** A long outage repeats its election many times. Only its first step and the last ones are read. */
const maxSteps = 40;

const changesSql = `select ${isoTimeSql('at')} as at, epoch::float8 as epoch, old_master as "from", new_master as "to", reason,
    round(extract(epoch from downtime) * 1000)::float8 as "downtimeMs", timeline, lsn::text,
    first_event::text as "firstEvent", last_event::text as "lastEvent"
  from pgkeeper.history h order by h.epoch desc, h.last_event desc limit $1`;

/** The old master's events that belong to a change with that reason. */
const oldMasterCodes: Readonly<Partial<Record<ChangeReason, readonly string[]>>> = {
  crash: ['server-crashed', 'server-found-fenced'],
  shutdown: ['server-stopped'],
  'hung-server': ['server-frozen'],
  'unusable-server': ['server-unusable'],
  'silent-worker': ['server-found-fenced'],
  'lost-lease': ['server-found-fenced'],
  switchover: ['switchover-started', 'handing-over', 'handover-stopped', 'handed-over'],
};

/** The indexes have different codes, so each kind of event needs its own subquery. */
const { switchover: switchoverCodes = [], ...faultCodes } = oldMasterCodes;

/** An event of the old master from before it last kept its lease belongs to an earlier change. */
const oldMasterSql = (codes: readonly string[]): string => `select e.id, e.at, e.node, e.code, e.sentence
     from pgkeeper.events e
     where e.code in ('${codes.join("', '")}') and e.code = any (c.codes) and e.node = c."from" and e.epoch = f.epoch
       and e.id > coalesce((select max(k.id) from pgkeeper.events k
                            where k.code = 'lease-kept' and k.node = c."from" and k.epoch = f.epoch), 0)`;

/** As in the view, a fault does not count if the server came back without being fenced. */
const stepsSql = `select c."lastEvent"::text, ${isoTimeSql('s.at')} as at, s.node, s.code, s.sentence,
    case when s.node = c."to" then round(extract(epoch from s.at - f.at) * 1000)::float8 end as "offsetMs"
  from jsonb_to_recordset($1::jsonb) as c("from" text, "to" text, "firstEvent" bigint, "lastEvent" bigint, codes text[])
  join pgkeeper.events f on f.id = c."firstEvent"
  cross join lateral (
    select f.id, f.at, f.node, f.code, f.sentence
    union all
    (select e.id, e.at, e.node, e.code, e.sentence from pgkeeper.events e
     where e.id > f.id and e.id <= c."lastEvent" and e.node || '' = c."to" order by e.id desc limit ${maxSteps - 1})
    union all
    (select distinct on (o.code) o.* from (${oldMasterSql(switchoverCodes)}) o order by o.code, o.id desc)
    union all
    (${oldMasterSql(Object.values(faultCodes).flat())}
       and (select n.code from pgkeeper.events n
            where n.code in ('server-back', 'server-retired') and n.node = e.node and n.epoch = e.epoch and n.id > e.id
            order by n.id limit 1) is distinct from 'server-back'
     order by e.id limit 1)) s
  order by s.node = c."to", s.id`;

type ChangeRow = Omit<MasterChange, 'steps'> & { readonly firstEvent: string; readonly lastEvent: string };
type StepRow = ChangeStep & { readonly lastEvent: string };

/** Returns `unavailable` on a registry of version 0.2.0, or without the privilege. Throws on other errors. */
export async function readHistory(client: pg.Client, options: HistoryOptions): Promise<History> {
  const { timeoutMs, limit = 100 } = options;
  const query = queriesWithin(client, timeoutMs);
  try {
    const found = await query<ChangeRow>(changesSql, [limit + 1]);
    const rows = found.slice(0, limit).reverse();
    const wanted = rows.map((row) => ({ ...row, codes: (row.reason && oldMasterCodes[row.reason]) ?? [] }));
    const steps = options.steps === true ? await query<StepRow>(stepsSql, [JSON.stringify(wanted)]) : [];
    const changes = rows.map(({ firstEvent: _, lastEvent, ...change }) => ({
      ...change,
      // Some versions pad a position with zeros.
      lsn: change.lsn === null ? null : formatLsn(parseLsn(change.lsn)),
      steps: steps.filter((step) => step.lastEvent === lastEvent).map(({ lastEvent: _, ...step }) => step),
    }));
    return { kind: 'history', changes, hasOlder: found.length > limit };
  } catch (error) {
    return unavailableBy(error, 'pgkeeper.history');
  }
}
