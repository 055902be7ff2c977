/** When a master that refuses every new session is replaced, and when it is kept. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { newMaster } from '../../../src/core/election/new-master.js';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { newTurn } from '../../../src/core/links/turn.js';
import { newKeeper, newLink } from '../../../src/core/model/new-keeper.js';
import { failoverTimeMs } from '../../../src/core/model/types.js';
import { ingestUsability, replaceIfUnusable } from '../../../src/core/own-server/unusable-master.js';
import { forkError, isInternalError, lacksResources } from '../../../src/postgres/client/failure.js';
import { poll, rowOf, settingsOfN1 } from '../../support/core-state.js';

const seconds = failoverTimeMs(settingsOfN1) / 1000;
const received = parseLsn('0/100');

/** Probes once a second for 2 T. Returns what the worker logged, each with its second. */
function logOf({ refuses = (s: number) => s > 0, passes = (_: number) => true, priority = 100 }) {
  const voters = ['n1', 'n2', 'n3'].map((name, seqno) => ({
    name,
    kind: 'node' as const,
    conninfo: `host=${name}`,
    database: 'd',
    seqno,
  }));
  const registry = { ...rowOf(1, 'n1'), voters, nodes: voters };
  const keeper = newKeeper({ ...settingsOfN1, leaseTtlMs: 1e6 }, 0);
  keeper.registry = registry;
  const positions = { sentLsn: received, flushLsn: received, replayLsn: received };
  keeper.own.observation = poll({
    ...{ inRecovery: false, received, registry },
    replication: ['n2', 'n3'].map((name) => ({ name, state: 'streaming', ...positions, priority: 0 })),
    workers: [{ name: 'n2', silentMs: 0, fenced: false }],
  });
  for (const name of ['n2', 'n3']) {
    const observation = poll({ inRecovery: true, received, registry, priority });
    keeper.links.set(name, {
      ...newLink(name, 0),
      session: 'open',
      observation,
      vote: { renewedAt: 0, ttlMs: 1e6, grantedAt: 0, resigned: [] },
    });
  }
  const master = newMaster(keeper, null, undefined);
  const log: string[] = [];
  for (let second = 0; second <= 2 * seconds; second++) {
    keeper.now = second * 1000;
    const error = refuses(second) ? { internalError: 'x' } : {};
    ingestUsability(keeper, master, { kind: 'login-answered', ...error }, null);
    ingestUsability(keeper, master, { kind: 'standby-probe', voter: 'n2', passed: passes(second) }, null);
    const turn = newTurn();
    const isStopped = replaceIfUnusable(keeper, turn, master);
    log.push(...turn.reasons.map(({ code, details }) => `${second} ${details['why'] ?? code}`));
    if (isStopped) break;
  }
  return log;
}

test('a master is replaced when it has refused every session for T', () => {
  assert.deepEqual(logOf({}), [`${seconds + 1} server-unusable`]);
  assert.deepEqual(logOf({ refuses: (second) => second % seconds !== 0 }), []);
});

test('it is kept, with one warning, if a failover would not help', () => {
  for (const [options, why] of [
    [{ passes: () => false }, /no standby is better off$/],
    [{ refuses: () => true }, /it has never worked as master/],
    [{ priority: 0 }, /no standby could take over/],
  ] as const) {
    const log = logOf(options);
    assert.equal(log.length, 1);
    assert.match(log[0] ?? '', why);
  }
});

test('a shared cause that is repaired on a standby a moment earlier causes no failover', () => {
  const repaired = seconds + 5;
  const log = logOf({ refuses: (s) => s > 0 && s <= repaired + 1, passes: (s) => s >= repaired });
  assert.deepEqual(log, [`${seconds + 1} no standby is better off`]);
});

test('too many clients, a failed login, a start and a timeout are no internal errors', () => {
  const internal = (codes: string) => codes.split(' ').map((code) => isInternalError({ code }));
  assert.ok(internal('XX000 XX002 58P01 58030 55000 F0000').every(Boolean));
  assert.ok(!internal('53300 53200 28P01 28000 57P03 57014 55P03 3D000 42501 ECONNRESET').some(Boolean));
});

test("a lack of processes, memory or files counts, but not PostgreSQL's own limits", () => {
  assert.ok([forkError(), { code: '53200' }, { code: '53000' }].every(lacksResources));
  assert.ok(
    ![{ code: '53300' }, { code: '53200', routine: 'LockAcquireExtended' }, { code: '28P01' }].some(
      lacksResources,
    ),
  );
});

test('a master has still worked after a new session, but not in a new epoch', () => {
  const keeper = newKeeper(settingsOfN1, 0);
  const masterOf = (epoch: number) =>
    newMaster(Object.assign(keeper, { registry: rowOf(epoch, 'n1') }), null, undefined);
  ingestUsability(keeper, masterOf(1), { kind: 'login-answered' }, null);
  assert.deepEqual(
    [1, 2].map((epoch) => masterOf(epoch).usability.hasWorked.has('sessions')),
    [true, false],
  );
});
