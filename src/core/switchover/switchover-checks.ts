/**
 * The preconditions of a switchover, as pure functions with one sentence each. The master's worker checks
 * them before it acts, and `pgkeeper switchover --dry-run` checks them with its own polls.
 */

import { formatLsn, type Lsn } from '../formats/lsn.js';
import { isOtherHistory } from '../history/ranking.js';
import { neededOf } from '../lease/lease.js';
import { isInMaintenance, priorityOf } from '../model/plan.js';
import type { Observation, Quorum, Registry } from '../model/types.js';
import {
  minSenderTimeoutMs,
  parseSenderTimeout,
  senderTimeoutMs,
  senderTimeoutSetting,
} from './sender-timeout.js';

export interface SwitchoverFacts {
  readonly registry: Registry;
  readonly target: string;
  /** The master's server. */
  readonly master: Observation;
  /** The target's server; null = it does not answer. */
  readonly standby: Observation | null;
  readonly workerSeen: boolean;
  /** Voters whose votes the master holds. */
  readonly held: ReadonlySet<string>;
  readonly quorum: Quorum;
}

export interface SwitchoverCheck {
  readonly ok: boolean;
  readonly text: string;
}

/**
 * How much WAL the target may lack. The rest is sent while the server stops, and verified before votes are
 * freed.
 */
export const nearBytes = 16n * 1024n * 1024n;

export function switchoverChecks(facts: SwitchoverFacts): readonly SwitchoverCheck[] {
  const { registry, target, master, standby, held, quorum } = facts;
  const checks: SwitchoverCheck[] = [];
  const check = (ok: boolean, good: string, bad: string) => checks.push({ ok, text: ok ? good : bad });
  const voter = registry.voters.find(({ name }) => name === target);
  const node = registry.nodes.find(({ name }) => name === target);
  check(
    voter?.kind === 'node' && node?.kind === 'node',
    `${target} is a voting node`,
    node === undefined ? `${target} is not registered` : `${target} is a witness, or is not a voter yet`,
  );
  check(
    !isInMaintenance(registry, target),
    `${target} is not in maintenance`,
    `${target} is in maintenance; end it first: pgkeeper maintenance ${target} off`,
  );
  if (standby === null) {
    check(false, '', `${target} does not answer`);
  } else {
    const priority = priorityOf(registry, target, standby.priority);
    check(
      priority > 0,
      `priority of ${target} is ${priority}`,
      `priority of ${target} is 0, so it cannot become master; raise it first: pgkeeper priority ${target} 100`,
    );
    check(
      standby.inRecovery && !standby.fenced && !isOtherHistory(standby, master),
      `${target} is a standby and has not diverged`,
      `${target} is ${standby.fenced ? 'fenced' : standby.inRecovery ? 'on a diverged timeline' : 'writable'}; wait until its worker has rejoined it`,
    );
    check(!standby.replayPaused, `replay is not paused on ${target}`, `replay is paused on ${target}`);
  }
  const row = streamOf(master, target);
  check(
    row !== undefined,
    `${target} streams from ${registry.master}`,
    `${target} does not stream from ${registry.master}`,
  );
  if (row !== undefined) {
    const behind = (position: Lsn | null) => (position === null ? nearBytes : master.received - position);
    const lag = behind(row.flushLsn);
    check(
      lag < nearBytes,
      `${target} is ${lag > 0n ? lag : 0n} bytes behind ${formatLsn(master.received)}`,
      `${target} is ${lag} bytes behind; the lag must be under ${nearBytes} bytes`,
    );
    const replay = behind(standby?.replayed ?? row.replayLsn);
    check(
      replay < nearBytes,
      `${target} has replayed what it has received`,
      `${target} has ${replay} bytes to replay; the replay lag must be under ${nearBytes} bytes`,
    );
  }
  check(
    facts.workerSeen,
    `the worker of ${target} is running`,
    `the worker of ${target} is not connected; start it (pgkeeper worker)`,
  );
  check(
    held.has(target),
    `${registry.master} holds the vote of ${target}`,
    `${registry.master} does not hold the vote of ${target}; a server votes only after it has been up for lease_ttl`,
  );
  check(
    registry.syncWished === 0 || registry.syncNeeded > 0,
    'synchronous replication is not degraded',
    'synchronous replication is degraded: no node could take over until the old master is back; retry a few seconds after a standby streams again',
  );
  const requested = parseSenderTimeout(standby?.primaryConninfo ?? '');
  const senderTimeout = requested ?? master.senderTimeout ?? '';
  if (senderTimeoutMs(senderTimeout) < minSenderTimeoutMs) {
    const [place, fix] =
      requested === undefined
        ? [`on ${registry.master}`, `pgkeeper set ${senderTimeoutSetting}=-1`]
        : [`in the primary_conninfo of ${target}`, 'remove it there'];
    check(
      false,
      '',
      `${senderTimeoutSetting} is ${senderTimeout} ${place}, so the master would stop before ${target} has all WAL; first: ${fix}`,
    );
  }
  // Judge by the sent position. Clients like pg_receivewal report their flush position only every 10 s, but
  // at once when the server stops.
  const others = master.replication.filter(({ name }) => name !== target);
  const slow = others.filter(({ sentLsn }) => sentLsn !== null && master.received - sentLsn >= nearBytes);
  check(
    slow.length === 0,
    'no other replication client would delay the shutdown of the master',
    `${slow.map(({ name }) => name).join(', ')} is far behind: the master can shut down only when every replication client has all its WAL; if that host is switched off, end its sender in pg_stat_replication with pg_terminate_backend`,
  );
  const left = registry.voters.filter(({ name }) => name !== registry.master && held.has(name)).length;
  const needed = neededOf(registry, quorum);
  check(
    left >= needed,
    `${left} of ${registry.voters.length} votes remain without ${registry.master}, ${needed} needed`,
    `without ${registry.master} only ${left} of ${registry.voters.length} votes are there, ${needed} are needed; wait until recently started servers can vote, or add a node or a witness first`,
  );
  return checks;
}

/** The pg_stat_replication row of a standby that streams from the observed server. */
export function streamOf(
  { replication }: Observation,
  name: string,
): Observation['replication'][number] | undefined {
  return replication.find((row) => row.name === name && row.state === 'streaming');
}

/** Null = every check passes. */
export function switchoverProblem(facts: SwitchoverFacts): string | null {
  const bad = switchoverChecks(facts).filter(({ ok }) => !ok);
  return bad.length === 0 ? null : bad.map(({ text }) => text).join('; ');
}
