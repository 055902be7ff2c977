/** Loses the master at each step of `pgkeeper password apply`, and counts the acknowledged rows. */
import assert from 'node:assert/strict';
import { after, before, describe } from 'node:test';
import { isVerifierOf } from '../../../src/postgres/client/new-password.js';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { auditWrites, createWritesTable, Writer } from '../../../src/testbed/writer.js';
import { program } from '../../support/command-line.js';
import { InstalledCluster } from '../../support/installed-cluster.js';
import { preparePassword, untilPasswordIs } from '../../support/password-change.js';
import { assertNoneLost, assertNoOverlap } from '../../support/safety.js';
import { installation } from '../../support/setup-host.js';

interface Scene {
  readonly master: TestNode;
  readonly standbys: readonly TestNode[];
  /** Lets the waiting ALTER ROLE commit, and waits until these servers have it. */
  readonly commit: (...on: readonly TestNode[]) => Promise<void>;
  readonly command: Promise<unknown>;
}

async function freezeSenders({ server }: TestNode, standbys: readonly TestNode[]): Promise<void> {
  const sql = 'select pid from pg_stat_replication where application_name = any($1)';
  for (const { pid } of await server.query<{ pid: number }>(sql, [standbys.map(({ name }) => name)]))
    process.kill(pid, 'SIGSTOP');
}

async function hasPassword({ server }: TestNode, password: string): Promise<boolean> {
  const [row] = await server.poll<{ rolpassword: string }>(
    `select rolpassword from pg_authid where rolname = 'pgkeeper'`,
  );
  return isVerifierOf(row?.rolpassword ?? '', password);
}

interface Step {
  readonly title: string;
  readonly reach: (scene: Scene) => Promise<void>;
  readonly exitCode: number;
  /** The next master has the new password. */
  readonly survives: boolean;
}

const steps: readonly Step[] = [
  { title: 'before ALTER ROLE commits', exitCode: 1, survives: false, reach: async () => undefined },
  {
    title: 'when only the master has the new password',
    exitCode: 5,
    survives: false,
    reach: async ({ master, standbys, commit }) => {
      await freezeSenders(master, standbys);
      await commit(master);
    },
  },
  {
    title: 'when the first standby has it',
    exitCode: 5,
    survives: true,
    reach: async ({ master, standbys, commit }) => {
      await freezeSenders(master, standbys.slice(1));
      // Otherwise the change could end before the master is lost.
      master.worker.freeze();
      await commit(...standbys.slice(0, 1));
    },
  },
  {
    title: 'after the command',
    exitCode: 0,
    survives: true,
    reach: async ({ commit, command }) => {
      await commit();
      await command;
    },
  },
];

/** Runs apply, and loses the master at that step. Returns the command's result. */
async function interrupt(cluster: InstalledCluster, master: TestNode, password: string, { reach }: Step) {
  const blocker = await master.server.connect();
  try {
    await blocker.query('begin; lock pg_authid in share mode');
    const command = cluster.attempt(master, 'password', 'apply', '--timeout', '10s');
    const waits = `select from pg_locks where relation = 'pg_authid'::regclass and not granted`;
    await until('ALTER ROLE waits', async () => (await master.server.poll(waits)).length > 0);
    const commit: Scene['commit'] = async (...on) => {
      await blocker.query('rollback');
      for (const node of on) await until(`${node.name} has the password`, () => hasPassword(node, password));
    };
    await reach({ master, standbys: cluster.nodes.filter((one) => one !== master), commit, command });
    await cluster.switchOff(master);
    return await command;
  } finally {
    await blocker.end();
  }
}

describe('the master is lost', { concurrency: true }, () => {
  for (const nodes of [2, 3])
    describe(`of ${nodes} nodes`, { concurrency: false }, () => {
      const cluster = new InstalledCluster({
        nodes,
        installation,
        program,
        syncNames: 'ANY 1 (*)',
        // The lost host must return with its old data, and a forced failover would remove it.
        settings: nodes === 2 ? { 'pg_keeper.quorum': 'survivor' } : {},
      });
      let writer: Writer;

      before(async () => {
        await cluster.create();
        await createWritesTable(cluster.node('n1').server);
        writer = new Writer({
          servers: cluster.nodes.map(({ server }) => server),
          number: 1,
          pauseMs: 50,
          pollMs: 200,
        });
        writer.start();
      });

      after(async () => {
        await writer?.stop();
        await cluster.remove();
      });

      for (const step of steps)
        cluster.step(step.title, async () => {
          const [old, password] = [await cluster.untilMaster(), step.title];
          await preparePassword(cluster, old, password);
          const { code, text } = await interrupt(cluster, old, password, step);
          const lostAt = performance.now();
          assert.equal(code, step.exitCode, text);
          const master = await until('a standby is promoted', () => cluster.master(), 60_000, 200);
          assert.equal(await hasPassword(master, password), step.survives);
          old.worker.start();
          await cluster.untilSettled(master.name);
          if (!step.survives) await cluster.run(master, 'password', 'apply');
          await untilPasswordIs(cluster, password);
          await until('the client writes again', () => writer.firstSince(lostAt));
          const { lost, overlapMs } = await auditWrites([writer], master.server);
          assertNoneLost(lost, master.name);
          assertNoOverlap(overlapMs);
        });
    });
});
