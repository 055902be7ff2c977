/** The master's WAL ends inside a record, at the end of a segment. A standby that follows its successor then crashes once. */
import { after, before } from 'node:test';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { untilReplayed } from '../../support/advice.js';
import { program } from '../../support/command-line.js';
import { InstalledCluster } from '../../support/installed-cluster.js';
import { installation } from '../../support/setup-host.js';

const settings = { autovacuum: 'off', logging_collector: 'off' };
const cluster = new InstalledCluster({ nodes: 3, installation, program, syncNames: '', settings });
const segmentBytes = 16 * 2 ** 20;

before(() => cluster.create());
after(() => cluster.remove());

/** The WAL writer flushes only the whole pages of an open transaction. False if another record came between. */
async function endWithinRecord({ server }: TestNode, bytesInside: number): Promise<boolean> {
  const client = await server.connect();
  const emit = async (bytes: number) =>
    Number(
      (await client.query(`select pg_logical_emit_message(true, '', repeat('x', $1)) - '0/0' as at`, [bytes]))
        .rows[0].at,
    );
  await client.query('begin');
  let at = await emit(0);
  const end = (Math.floor((at + 8192) / segmentBytes) + 1) * segmentBytes;
  while (end - at > 7000) at = await emit(Math.floor((end - at) / 2));
  const next = await emit(400);
  if ((await emit(end - bytesInside - next - (next - at - 400))) !== end - bytesInside) return false;
  await emit(bytesInside + 2000);
  const flushed = () => server.poll(`select flush_lsn - '0/0' - $1 as past from pg_stat_replication`, [end]);
  await until('the standbys have the segment', async () =>
    (await flushed()).every(({ past }) => Number(past) >= 0),
  );
  return (await flushed()).every(({ past }) => Number(past) === 0);
}

cluster.step('the cluster gets a master, and all its standbys, by itself', async () => {
  const old = cluster.node('n1');
  await until('the WAL ends there', () => endWithinRecord(old, 8));
  await cluster.switchOff(old);
  const findFollowed = async () => {
    const master = await cluster.untilMaster(old);
    // The other standby reads the new timeline only when it goes past that segment.
    await master.server.query(`select pg_logical_emit_message(true, '', repeat('x', 20000))`);
    for (const node of cluster.nodes) if (node !== old && node !== master) await untilReplayed(master, node);
    return (await cluster.master()) === master && master;
  };
  await until('a master has a standby', findFollowed, 90_000);
  old.worker.start();
  await cluster.untilSettled((await cluster.untilMaster()).name);
});
