/** Which node runs event_command for which event, and what the command receives. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ReasonRecord } from '../../../src/core/model/reasons.js';
import type { NodeView } from '../../../src/core/node-view.js';
import { EventHook, errorMs, maxQueuedEvents, retryMs } from '../../../src/daemon/hooks/event-hook.js';
import { runHook } from '../../../src/process/hook.js';
import { decision, HeldCommands, masterView, standbyView } from '../../support/hook-fixtures.js';

const oldCluster = { setupLeftMs: async () => 0, hasTwoNodes: () => false };

function fixture(view: NodeView = masterView, mode: 'warnings' | 'pager' = 'warnings') {
  const commands = new HeldCommands();
  const warnings: string[] = [];
  const warn = (message: string) => void warnings.push(message);
  const cluster = { setupLeftMs: 0, hasTwoNodes: true };
  const hook = new EventHook({
    command: () => 'page %v',
    mode: () => mode,
    view: () => view,
    run: commands.run,
    warn,
    onChange: () => undefined,
    setupLeftMs: async () => cluster.setupLeftMs,
    hasTwoNodes: () => cluster.hasTwoNodes,
  });
  return { commands, warnings, hook, cluster };
}

/** Hands over an event as the worker does. */
function give(hook: EventHook, record: ReasonRecord): void {
  if (record.code.startsWith('finding-')) void hook.page(record, false);
  hook.take(record);
}

function callsFor(records: readonly ReasonRecord[], view?: NodeView): Promise<readonly string[]> {
  const { commands, hook } = fixture(view);
  for (const record of records) give(hook, record);
  return commands.finishAll();
}

/** The nodes that call the command if each of `working` records this event. */
async function reporters(
  record: ReasonRecord,
  master: string,
  working: readonly string[],
): Promise<string[]> {
  const found: string[] = [];
  for (const name of working) {
    const view = { ...standbyView, name, master, workingPeers: working.filter((peer) => peer !== name) };
    if ((await callsFor([record], view)).length > 0) found.push(name);
  }
  return found;
}

const lost = (voter: string, at = 0) => decision('node-lost', at, { voter, failure: 'cut' });

test('the master reports a lost standby', async () => {
  assert.deepEqual(await reporters(lost('n2'), 'n3', ['n1', 'n3', 'n4']), ['n3']);
});

test('without a master, the first working node by name reports', async () => {
  assert.deepEqual(await reporters(lost('n1'), 'n1', ['n4', 'n3', 'n2']), ['n2']);
});

test('a suspected master is not left to report that itself', async () => {
  const view = { ...standbyView, name: 'n2', master: 'n1', workingPeers: ['n1', 'n3'] };
  const suspected = decision('master-suspected', 0, { master: 'n1' });
  assert.deepEqual(await callsFor([suspected], view), ['master-suspected']);
});

test('one standby reports a master without its lease, once for each lapse', async () => {
  const lapse = decision('master-without-lease', 0, { master: 'n1', stays: false });
  assert.deepEqual(await reporters(lapse, 'n1', ['n3', 'n2']), ['n2']);
  const view = { ...standbyView, name: 'n2', master: 'n1', workingPeers: ['n1', 'n3'] };
  assert.equal((await callsFor([lapse, lapse, decision('master-lease-back'), lapse], view)).length, 2);
});

test('every node reports the warnings about itself', async () => {
  assert.deepEqual(await reporters(decision('disk-full'), 'n1', ['n1', 'n2']), ['n1', 'n2']);
});

test('information and repeats cause no call', async () => {
  const retries = [0, 200_000, 400_000].map((at) => decision('rejoin-failed', at));
  const records = [decision('promoted'), { ...decision('no-majority'), again: true }, ...retries];
  assert.deepEqual(await callsFor(records), ['rejoin-failed']);
});

test('a warning is new after a recovery, after five quiet minutes, or for another node', async () => {
  const records = [lost('n2'), lost('n3'), decision('node-back'), lost('n2'), lost('n2', 300_000)];
  assert.equal((await callsFor(records)).length, 4);
});

test('calls run one at a time, and a full queue drops its oldest', async () => {
  const { commands, warnings, hook } = fixture();
  hook.take(lost('first'));
  await commands.started();
  const voters = Array.from({ length: maxQueuedEvents + 2 }, (_, i) => `v${i}`);
  for (const voter of voters) hook.take(lost(voter));
  assert.equal((await commands.started()).length, 1);
  await commands.finishAll();
  assert.deepEqual(
    commands.runs.map(({ environment }) => environment?.['PGKEEPER_SUBJECT']),
    ['first', ...voters.slice(2)],
  );
  assert.equal(warnings.length, 2);
});

test('the shell gets the code, and the sentence as text without passwords', async () => {
  const printed: string[] = [];
  const context = {
    nodeName: 'n1',
    timeoutMs: () => 30_000,
    dataDirectory: () => '/data',
    conninfoOf: () => null,
    log: ({ detail }: { readonly detail: string }) => void printed.push(detail),
  };
  const hook = new EventHook({
    ...oldCluster,
    mode: () => 'warnings',
    onChange: () => undefined,
    command: () => 'echo %v %n "$PGKEEPER_SENTENCE"; echo "$PGKEEPER_SENTENCE" | grep -c hunter2 || true',
    view: () => masterView,
    run: (command, run) => runHook(command, run, context),
    warn: assert.fail,
  });
  hook.take(decision('cannot-connect', 0, { voter: 'n2', detail: "it's $(echo x) password=hunter2" }));
  await hook.idle();
  assert.match(printed.join(), /^cannot-connect n1 cannot use n2: it's \$\(echo x\) password=\S+\n0$/);
});

const lasts = (finding: string) =>
  decision('finding-lasts', 0, { finding, severity: 'warning', message: finding, fix: 'act' });

test('an existing command gets no good news, and no finding that has its own warning', async () => {
  const records = [
    lasts('unreachable'),
    lasts('pool-fails'),
    decision('finding-ended'),
    decision('failed-over'),
  ];
  assert.deepEqual(await callsFor([lost('n2'), ...records]), ['node-lost', 'finding-lasts']);
});

test('a pager gets outcomes, one page for the findings of a moment, and nothing that passes', async () => {
  const { commands, hook } = fixture(masterView, 'pager');
  const good = [decision('finding-ended'), decision('cluster-whole')];
  for (const one of [lost('n2'), decision('failed-over'), lasts('unreachable'), lasts('failover'), ...good])
    give(hook, one);
  assert.deepEqual(await commands.finishAll(), ['failed-over', 'finding-lasts', 'finding-ended']);
});

test('a pool that cannot be resumed pages only as a finding, which has an end', async () => {
  const { commands, hook } = fixture(masterView, 'pager');
  for (const one of [decision('pools-resume-failed'), lasts('pool-fails'), decision('finding-ended')])
    give(hook, one);
  assert.deepEqual(await commands.finishAll(), ['finding-lasts', 'finding-ended']);
});

test('a failed call is an error until one succeeds, and only a pager gets it again', async (context) => {
  context.mock.timers.enable({ apis: ['setTimeout'] });
  for (const mode of ['warnings', 'pager'] as const) {
    const { commands, hook } = fixture(masterView, mode);
    hook.take(decision('disk-full'));
    await commands.finish(false);
    assert.notEqual(hook.error, undefined);
    context.mock.timers.tick(retryMs);
    assert.equal((await commands.finishAll()).length, mode === 'pager' ? 2 : 1);
    assert.equal(hook.error === undefined, mode === 'pager');
  }
});

test('the end of a fault stays the last word if the pager recovers between two calls', async () => {
  const { commands, hook } = fixture(masterView, 'pager');
  const [begins, ends] = ['disk-stalled', 'cluster-whole'] as const;
  for (const code of [begins, ends]) hook.take(decision(code));
  await commands.finish(false);
  assert.deepEqual(await commands.finishAll(), [begins, ends, begins, ends]);
});

test('a call that the pager rejects delays no other, and is given up', async (context) => {
  context.mock.timers.enable({ apis: ['setTimeout'] });
  const { commands, hook, warnings } = fixture(masterView, 'pager');
  for (const one of [decision('disk-full'), decision('failed-over')]) give(hook, one);
  for (const ok of [false, true, false]) await commands.finish(ok);
  context.mock.timers.tick(retryMs);
  assert.deepEqual(await commands.finishAll(), ['disk-full', 'failed-over', 'disk-full']);
  assert.match(warnings.join(), /fails for disk-full but not for a later event/);
});

test("an error leaves out the command's output, and ends after an hour", async (context) => {
  const detail = 'event_command: exit code 8: https://pager.example/TOKEN: 500';
  const hook = new EventHook({
    ...oldCluster,
    command: () => 'page',
    mode: () => 'warnings',
    view: () => masterView,
    run: async () => ({ hook: 'event', event: '', ok: false, detail, tookMs: 0 }),
    warn: assert.fail,
    onChange: () => undefined,
  });
  assert.equal(await hook.test(), detail);
  assert.equal(hook.error, 'event_command: exit code 8');
  const later = performance.now() + errorMs + 1;
  context.mock.method(performance, 'now', () => later);
  assert.equal(hook.error, undefined);
});

test('two nodes without a witness page nobody', async () => {
  const { commands, hook } = fixture(masterView, 'pager');
  give(hook, lasts('two-nodes'));
  assert.deepEqual(await commands.finishAll(), []);
});

test('the standby of two nodes pages with the command that it waits for', async () => {
  for (const mode of ['pager', 'warnings'] as const) {
    const { commands, hook } = fixture(standbyView, mode);
    give(hook, decision('no-tie-break', 0, { master: 'n1', self: 'n2' }));
    assert.deepEqual(await commands.finishAll(), ['no-tie-break']);
    assert.match(
      commands.runs[0]?.environment?.['PGKEEPER_SENTENCE'] ?? '',
      /pgkeeper failover n2 --accept-data-loss/,
    );
  }
});

test("the warning of two nodes waits for the end of the cluster's first hour, and a third node ends it", async (context) => {
  context.mock.timers.enable({ apis: ['setTimeout'] });
  for (const hasTwoNodes of [true, false]) {
    const { commands, hook, cluster } = fixture(masterView, 'warnings');
    cluster.setupLeftMs = 600_000;
    give(hook, decision('two-nodes'));
    assert.deepEqual(await commands.started(), []);
    cluster.hasTwoNodes = hasTwoNodes;
    context.mock.timers.tick(600_000);
    assert.deepEqual(await commands.finishAll(), hasTwoNodes ? ['two-nodes'] : []);
  }
  assert.deepEqual(await callsFor([decision('two-nodes')], masterView), ['two-nodes']);
});

test("a finding's page shows its code, and its failure is left to the caller", async (context) => {
  context.mock.timers.enable({ apis: ['setTimeout'] });
  for (const mode of ['warnings', 'pager'] as const) {
    const { commands, hook } = fixture(masterView, mode);
    const isDone = hook.page(lasts('pool-fails'), false);
    await commands.finish(false);
    assert.equal(await isDone, mode === 'warnings');
    context.mock.timers.tick(retryMs);
    assert.deepEqual(await commands.finishAll(), ['finding-lasts']);
    assert.equal(
      commands.runs[0]?.environment?.['PGKEEPER_SENTENCE'],
      '[pool-fails] warning: pool-fails; act',
    );
  }
});

const sentencesOf = ({ runs }: HeldCommands) =>
  runs.map(({ environment }) => environment?.['PGKEEPER_SENTENCE']);

test('an alert names the node on which it has happened', async () => {
  const { commands, hook } = fixture();
  const stalled = decision('not-streaming', 0, { master: 'n2', forMs: 5 });
  for (const one of [decision('server-crashed'), stalled, lost('n3')]) hook.take(one);
  await commands.finishAll();
  assert.deepEqual(
    sentencesOf(commands).map((one) => one?.split(';')[0]),
    [
      'n1: the PostgreSQL server crashed',
      'n1: this standby has not streamed from n2 for 5 ms',
      'n3 does not answer (cut)',
    ],
  );
});

test('an alert that is repeated or has waited says when it arose', async (context) => {
  context.mock.timers.enable({ apis: ['setTimeout', 'Date'], now: Date.UTC(2027, 0, 5, 12) });
  const { commands, hook } = fixture(masterView, 'pager');
  hook.take(decision('server-crashed'));
  await commands.finish(false);
  context.mock.timers.tick(retryMs);
  give(hook, lasts('a'));
  await commands.started();
  context.mock.timers.tick(20_000);
  give(hook, lasts('b'));
  await commands.finishAll();
  assert.deepEqual(sentencesOf(commands), [
    'n1: the PostgreSQL server crashed',
    'n1: the PostgreSQL server crashed (delayed alert from 2027-01-05 12:00:00 UTC)',
    '[a] warning: a; act (delayed alert from 2027-01-05 12:00:30 UTC)\n[b] warning: b; act',
  ]);
});
