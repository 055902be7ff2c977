/** Benchmark case `peers`: creates the clusters of pgkeeper and Patroni, and decides which measurements overlap. */
import { execFileSync } from 'node:child_process';
import type { PostgresInstallation } from '../../../src/process/find-postgres.js';
import { program } from '../../support/command-line.js';
import { whyNoQuota } from '../../support/cpu-quota.js';
import { gateFolder } from '../../support/gate-module.js';
import { PatroniCluster } from '../../support/patroni.js';
import type { Site } from '../site.js';
import type { Comparison } from './comparison.js';
import { allFinished, type Contender } from './contender.js';
import {
  cpuLimit,
  crash,
  killedDaemon,
  lostHost,
  stoppedDaemon,
  switchover,
  withoutDaemons,
} from './faults.js';
import { countingSettings } from './idle-clusters.js';
import { PatroniContender, patroniTimers } from './patroni.js';
import { PgkeeperContender } from './pgkeeper.js';
import { type Fault, runTrial } from './trial.js';

export const peerParts = ['crash', 'switchover', 'cpu', 'host', 'daemons'] as const;
type Part = (typeof peerParts)[number];

function describeContenders(installation: PostgresInstallation): readonly string[] {
  const versionOf = (command: string, ...args: readonly string[]) =>
    /\d+\.\d+\S*/.exec(execFileSync(command, [...args, '--version'], { encoding: 'utf8' }))?.[0];
  const gate = gateFolder(installation) === null ? 'without' : 'with';
  return [
    `pgkeeper ${versionOf(process.execPath, program)} from init and join, with sync on and ${gate} the commit gate.`,
    `Patroni ${versionOf('patroni-13')} with synchronous_mode, no watchdog, and one member of etcd ${versionOf('etcd')}.`,
    ...Object.entries(patroniTimers).map(
      ([name, timers]) =>
        `${name}: ${Object.entries(timers)
          .map((timer) => timer.join(' = '))
          .join(', ')}.`,
    ),
    'A stopped Patroni stops its server by design, unless the cluster is paused.',
  ];
}

/** Removes Patroni's clusters afterwards. pgkeeper's belongs to `site`. */
function withContenders(
  site: Site,
  installation: PostgresInstallation,
  work: (contenders: readonly Contender[]) => Promise<unknown>,
): Promise<void> {
  const [usual, tight] = [new PatroniCluster(installation), new PatroniCluster(installation)];
  const hasGate = gateFolder(installation) !== null;
  return usual.during(() =>
    tight.during(async () => {
      const contenders = await allFinished([
        site.installed({ hasGate, settings: countingSettings }).then(PgkeeperContender.of),
        PatroniContender.create('Patroni, default timers', usual, countingSettings),
        PatroniContender.create('Patroni, tightest timers', tight, countingSettings),
      ]);
      await work(contenders);
    }),
  );
}

export async function measurePeers(
  site: Site,
  installation: PostgresInstallation,
  comparison: Comparison,
  parts: readonly Part[],
  runs: number,
): Promise<void> {
  comparison.notes.push(...describeContenders(installation));
  const times = (part: Part, fault: Fault, count: number): Fault[] =>
    parts.includes(part) ? Array(count).fill(fault) : [];
  const whyNoLimit = parts.includes('cpu') ? whyNoQuota() : null;
  if (whyNoLimit !== null) comparison.notes.push(`!! NOT MEASURED: the CPU limit: ${whyNoLimit}`);
  const inTurns = async (contenders: readonly Contender[], faults: readonly Fault[]): Promise<void> => {
    for (const fault of faults)
      for (const contender of contenders) await runTrial(comparison, contender, fault);
  };
  const atOnce = (contenders: readonly Contender[], faults: readonly Fault[]) =>
    contenders.map((one) => inTurns([one], faults));

  await withContenders(site, installation, async (contenders) => {
    // The CPU decides these times, so only one cluster works at a time.
    await inTurns(contenders, [
      // Patroni notices a crash at a random point of its 10 s loop.
      ...times('crash', crash, 3 * runs),
      ...times('switchover', switchover, runs),
      ...times('daemons', stoppedDaemon, runs),
      ...times('cpu', cpuLimit, whyNoLimit === null ? 1 : 0),
    ]);
    // Timers decide the rest. The daemons get three more clusters, so that their waits overlap those of the lost hosts.
    const hosts = times('host', lostHost, runs);
    const daemons = parts.includes('daemons')
      ? [killedDaemon, withoutDaemons('SIGKILL'), withoutDaemons('SIGTERM')]
      : [];
    if (hosts.length === 0 || daemons.length === 0)
      return allFinished(atOnce(contenders, [...hosts, ...daemons]));
    return withContenders(site, installation, (more) =>
      allFinished([...atOnce(contenders, hosts), ...atOnce(more, daemons)]),
    );
  });
}
