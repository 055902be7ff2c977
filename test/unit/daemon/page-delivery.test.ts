/** A lasting fault and its end reach the pager while any node can reach it. Three watches share one list of events. */
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import type pg from 'pg';
import type { Note } from '../../../src/core/model/reasons.js';
import { FindingWatch } from '../../../src/daemon/jobs/findings/finding-watch.js';
import type { PublishedFinding } from '../../../src/postgres/reports/diagnosis-file.js';
import { standbyView } from '../../support/hook-fixtures.js';

const names = ['n1', 'n2', 'n3'];

function found(code: string, node: string | null): PublishedFinding {
  return { severity: 'warning', node, topic: code, message: code, fix: '', code };
}

function fixture(context: TestContext) {
  const state = { now: 0, master: 'n1', hasFault: true, cutOff: [] as string[], hanging: [] as string[] };
  /** `stale`: the diagnosis still has these nodes' failures. `failures`: the pages about event_command. */
  const pager = { command: 'old', stale: [] as string[], failures: [] as string[] };
  context.mock.method(performance, 'now', () => state.now);
  const [events, pages, errors] = [[] as (Note & { node: string })[], [] as string[], new Set<string>()];
  const query = async (...args: readonly unknown[]) => {
    const [lastId] = (args[1] ?? (args[0] as { values: unknown }).values) as readonly string[];
    const last = new Map(events.slice(Number(lastId)).map((one) => [one.details['key'], one]));
    return { rows: [{ lastId: String(events.length), events: [...last.values()] }] };
  };
  const start = (name: string): FindingWatch => {
    errors.delete(name);
    return new FindingWatch({
      view: () => ({
        ...standbyView,
        name,
        master: state.master,
        workingPeers: names.filter((one) => one !== name),
      }),
      delayMs: 60_000,
      receiver: () => pager.command,
      isPager: () => true,
      page: async ({ code, details }) => {
        if (state.hanging.includes(name)) await new Promise(() => undefined);
        if (state.cutOff.includes(name)) errors.add(name);
        else errors.delete(name);
        if (!errors.has(name) && details['finding'] === 'pool-fails') pages.push(`${name} ${code}`);
        if (!errors.has(name) && details['finding'] === 'event-command-fails')
          pager.failures.push(`${code} ${details['voter']}`);
        return !errors.has(name);
      },
      note: (note) => events.push({ ...note, node: name }),
      onDiagnosis: () => undefined,
      wake: () => undefined,
    });
  };
  const watches = new Map(names.map((name) => [name, start(name)]));
  const run = async (watch: FindingWatch): Promise<void> => {
    await watch.run((use) => use({ query } as unknown as pg.Client, undefined as never));
    await turn();
  };
  /** Sets a command that works. The timers for the retries fire before the next diagnosis. */
  const repair = async (): Promise<void> => {
    pager.command = 'new';
    state.cutOff = [];
    errors.clear();
    state.now += 15_000;
    for (const watch of watches.values()) await run(watch);
  };
  /** Returns the pages about the fault in that time. */
  const pagesIn = async (seconds: number): Promise<readonly string[]> => {
    for (const end = state.now + seconds * 1000; state.now < end; state.now += 15_000) {
      const findings = [...new Set([...errors, ...pager.stale])].map((name) =>
        found('event-command-fails', name),
      );
      if (state.hasFault) findings.push(found('pool-fails', null));
      const { master } = state;
      for (const [name, watch] of watches) {
        const rest = { epoch: 1, version: 1, canFailOver: true, nextMaster: null, reason: null };
        watch.take({ ...rest, master, findings }, name !== master);
        await run(watch);
      }
    }
    return pages.splice(0);
  };
  return { state, pager, pagesIn, repair, restart: (name: string) => watches.set(name, start(name)) };
}

for (const [cutOff, sender] of [
  [[], 'n1'],
  [['n1'], 'n2'],
  [['n1', 'n2'], 'n3'],
] as const)
  test(`${sender} pages a fault and its end once if ${cutOff.length} nodes cannot`, async (context) => {
    const { state, pagesIn } = fixture(context);
    state.cutOff = [...cutOff];
    assert.deepEqual(await pagesIn(300), [`${sender} finding-lasts`]);
    state.hasFault = false;
    assert.deepEqual(await pagesIn(300), [`${sender} finding-ended`]);
    state.cutOff = [];
    assert.deepEqual(await pagesIn(300), []);
  });

test('after an outage of the pager, the node that reaches it first pages', async (context) => {
  const { state, pagesIn } = fixture(context);
  state.cutOff = names;
  assert.deepEqual(await pagesIn(600), []);
  state.cutOff = ['n1', 'n2'];
  assert.deepEqual(await pagesIn(300), ['n3 finding-lasts']);
});

for (const how of ['cutOff', 'hanging'] as const)
  for (const next of ['n1', 'n2'])
    test(`${next} repeats a page and an end that a stopped worker owed (${how})`, async (context) => {
      const { state, pagesIn, restart } = fixture(context);
      for (const code of ['finding-lasts', 'finding-ended']) {
        Object.assign(state, { master: 'n1', [how]: ['n1'], hasFault: code === 'finding-lasts' });
        assert.deepEqual(await pagesIn(90), []);
        Object.assign(state, { master: next, [how]: [] });
        restart('n1');
        assert.deepEqual(await pagesIn(300), [`${next} ${code}`]);
        restart('n1');
        assert.deepEqual(await pagesIn(300), []);
      }
    });

test('a fault that has ended before any page got through is still reported', async (context) => {
  const { state, pagesIn } = fixture(context);
  state.cutOff = ['n1'];
  assert.deepEqual(await pagesIn(75), []);
  state.hasFault = false;
  assert.deepEqual(await pagesIn(300), ['n2 finding-ended']);
});

for (const seconds of [180, 210, 270, 600])
  test(`a command that is repaired after ${seconds} s is not reported as failing, and a fault comes once`, async (context) => {
    const { state, pager, pagesIn, repair } = fixture(context);
    state.cutOff = names;
    assert.deepEqual(await pagesIn(seconds), []);
    await repair();
    pager.stale = names;
    const pages = [...(await pagesIn(15))];
    pager.stale = [];
    pages.push(...(await pagesIn(300)));
    assert.deepEqual(
      pager.failures.filter((one) => one.startsWith('finding-lasts')),
      [],
    );
    assert.equal(pages.length, 1, pages.join());
    assert.match(pages.join(), /finding-lasts/);
  });

test('a pager that is back does not hear that the commands fail', async (context) => {
  const { state, pager, pagesIn } = fixture(context);
  state.cutOff = names;
  await pagesIn(600);
  state.cutOff = [];
  assert.equal((await pagesIn(30)).length, 1);
  assert.deepEqual(pager.failures, []);
});

test('a node whose command still fails is reported by one that has recovered', async (context) => {
  const { state, pager, pagesIn } = fixture(context);
  state.cutOff = names;
  await pagesIn(600);
  state.cutOff = ['n1', 'n2'];
  await pagesIn(120);
  assert.deepEqual(pager.failures.filter((one) => one.startsWith('finding-lasts')).sort(), [
    'finding-lasts n1',
    'finding-lasts n2',
  ]);
});

test('a new command that fails too is reported', async (context) => {
  const { state, pager, pagesIn } = fixture(context);
  state.cutOff = ['n1'];
  await pagesIn(300);
  pager.command = 'new';
  await pagesIn(90);
  assert.deepEqual(pager.failures, ['finding-lasts n1', 'finding-lasts n1']);
});

test('the faults that end with a change of the command get their ends', async (context) => {
  const { state, pager, pagesIn } = fixture(context);
  state.cutOff = ['n1'];
  assert.deepEqual(await pagesIn(300), ['n2 finding-lasts']);
  Object.assign(state, { cutOff: [], hasFault: false });
  pager.command = 'new';
  assert.deepEqual(await pagesIn(300), ['n2 finding-ended']);
});
