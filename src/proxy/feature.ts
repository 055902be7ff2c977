/** The worker's jobs for HAProxy and the pools. */

import { type Feature, type FeatureContext, soonMs, stillMs, upkeepMs } from '../jobs/feature.js';
import { endFormerSessions } from './jobs/former-sessions.js';
import { LostClients, lostClientsEveryMs } from './jobs/lost-clients.js';
import { PoolClosing } from './jobs/pool-closing.js';
import { PoolWatch } from './jobs/pool-watch.js';
import { ProxyAddresses } from './jobs/proxy-addresses.js';
import { ProxyUpdates, proxyUpdatesEveryMs } from './jobs/proxy-updates.js';
import { ProxyWatch, proxyWatchMs } from './jobs/proxy-watch.js';

type JobName =
  | 'proxies'
  | 'proxy-addresses'
  | 'pools'
  | 'lost-clients'
  | 'pool-closing'
  | 'proxy-updates'
  | 'former-sessions';

/** Keeps the logins through the pools out of the way of a change of master. */
const poolsSoonMs = 3000;

interface ProxyContext extends FeatureContext<JobName> {
  readonly unresumedPools: () => readonly string[];
  /** Like `onChange`, but it leaves the diagnosis to its next turn. */
  readonly publish: () => void;
  readonly onNewCertificate: () => void;
}

export interface ProxyFeature extends Feature<JobName> {
  /** Whether the pool on this host takes new clients. */
  readonly takesClients: () => Promise<boolean>;
}

export function proxyFeature(context: ProxyContext): ProxyFeature {
  const { scheduler, situation, logger } = context;
  const pools = new PoolWatch(context);
  const closing = new PoolClosing(context);
  const updates = new ProxyUpdates({ ...context, onReload: () => scheduler.wake('former-sessions', 0) });
  const lostClients = new LostClients({ ...context, managesHaproxy: () => updates.isManaging });
  const proxies = new ProxyWatch({
    ...context,
    poolsNeedingModule: () => pools.needingModule,
    onChange: context.publish,
  });
  const addresses = new ProxyAddresses({ ...context, lists: () => proxies.lists });
  return {
    jobs: [
      {
        name: 'proxies',
        // Another worker takes a proxy for blocked if this one publishes it late.
        isFixed: true,
        everyMs: proxyWatchMs,
        stillMs: 2 * proxyWatchMs,
        run: () => proxies.run(),
        stop: () => proxies.stop(),
      },
      {
        name: 'proxy-addresses',
        // A new proxy's clients could get in by its address until this job has run.
        isFixed: true,
        first: soonMs,
        everyMs: upkeepMs,
        stillMs: 20_000,
        // A rewind or a copy may be changing the files.
        when: () => situation().isServing && situation().state.name !== 'standby:electing',
        run: (withSession) => addresses.run(withSession),
      },
      { name: 'pools', everyMs: 60_000, busyMs: 15_000, run: () => pools.run() },
      {
        name: 'lost-clients',
        // The clients that wait for a lost host's locks may be what starves the worker.
        isFixed: true,
        everyMs: lostClientsEveryMs,
        busyMs: 1000,
        when: () => situation().state.name !== 'standby:electing',
        run: (withSession) => lostClients.run(withSession),
      },
      {
        name: 'pool-closing',
        everyMs: 5000,
        busyMs: 2500,
        run: (withSession) => closing.run(withSession),
        stop: () => closing.stop(),
      },
      {
        name: 'proxy-updates',
        first: soonMs,
        everyMs: proxyUpdatesEveryMs,
        stillMs,
        run: (withSession) => updates.run(withSession),
      },
      {
        name: 'former-sessions',
        // It also runs during an election, and ends the sessions as soon as that is over.
        isFixed: true,
        everyMs: upkeepMs,
        stillMs,
        busyMs: 1000,
        when: () => updates.isManaging,
        run: () => endFormerSessions(logger),
      },
    ],
    report: () => ({ ...proxies.report, poolFaults: pools.faults }),
    takesClients: () => closing.takesClients(),
    faults: () => updates.faults,
    endDates: () => updates.endDates,
    onSituation(before, now) {
      if (now.state.role !== before.state.role) scheduler.wake('pools', poolsSoonMs);
    },
    onRoleCheck(asked) {
      if (!proxies.lists.add(asked, performance.now())) return;
      scheduler.wake('proxy-addresses', 0);
      scheduler.wake('proxies', proxyWatchMs);
    },
    onReload() {
      addresses.onReload();
      scheduler.wake('proxy-addresses', 0);
      scheduler.wake('proxy-updates', soonMs);
      scheduler.wake('pools', poolsSoonMs);
    },
    onUpkeep: (inMs) => scheduler.wake('proxy-updates', inMs),
  };
}
