/** The positions that polls show while a master switches its WAL segment, on real servers. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as delay, setImmediate } from 'node:timers/promises';
import { observeBy } from '../../../src/postgres/voting/poll.js';
import { until } from '../../../src/testbed/until.js';
import { ServerPair } from '../../support/server-pair.js';

test('P54 a standby can be ahead of the flush position of its master, but not of the insert position', async (context) => {
  const pair = new ServerPair();
  context.after(() => pair.remove());
  // With these, the master flushes the switch record long before the rest of the segment.
  await pair.create({ wal_buffers: '1MB', wal_writer_delay: '1ms', wal_writer_flush_after: '0' });
  const { master, standby } = pair;
  const [switcher, toMaster, toStandby] = [
    await master.connect(),
    await master.connect(),
    await standby.connect(),
  ];
  const { pid } = (await switcher.query('select pg_backend_pid() as pid')).rows[0];

  async function pollWhileStopped() {
    process.kill(pid, 'SIGSTOP');
    // A poll that writes WAL waits for the switch.
    const resume = setTimeout(() => process.kill(pid, 'SIGCONT'), 1000);
    try {
      await delay(20);
      const ofStandby = await observeBy(toStandby, 'test', false, 20_000);
      return { ofStandby, ofMaster: await observeBy(toMaster, 'test', false, 20_000) };
    } finally {
      clearTimeout(resume);
      process.kill(pid, 'SIGCONT');
    }
  }

  /** Stops a switch again and again. The WAL writer can flush only if the stopped process does not hold its lock. */
  async function pollDuringSwitch() {
    await switcher.query('insert into t values (1)');
    await pair.untilReplayed();
    let isDone = false;
    const switching = switcher.query('select pg_switch_wal()').finally(() => {
      isDone = true;
    });
    try {
      while (!isDone) {
        await setImmediate();
        const polls = await pollWhileStopped();
        if (polls.ofStandby.received > polls.ofMaster.received) return polls;
      }
      return false;
    } finally {
      await switching;
    }
  }

  try {
    const { ofStandby, ofMaster } = await until('the standby is ahead', pollDuringSwitch, 120_000);
    assert.equal(ofStandby.received % 2n ** 24n, 0n);
    assert.ok(ofStandby.received <= (ofMaster.inserted ?? 0n));
  } finally {
    await Promise.all([switcher, toMaster, toStandby].map((client) => client.end()));
  }
});
