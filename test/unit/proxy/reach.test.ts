/** Which of the proxies that ask the master do not reach a standby. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Voter } from '../../../src/core/model/types.js';
import { parseWorkerReport, reportComment } from '../../../src/postgres/reports/worker-report.js';
import { idOf, ProxyLists, unlistedNodes } from '../../../src/proxy/jobs/proxy-lists.js';
import { ProxyReach } from '../../../src/proxy/jobs/proxy-reach.js';

const nodes = ['n1', 'n2'].map(
  (name) => ({ name, kind: 'node', conninfo: `host=${name} port=5432` }) as Voter,
);
const older = 'proxy=p&nodes=n1:5432,n2:5432';
const newer = (host: string, alive = '1,1'): string => `${older}&alive=${alive}&host=${host}&pid=7`;

/** The role checks that a worker gets in that second, as ADDRESS?QUERY. */
type Checks = (second: number) => readonly string[];

/** The causes that n1 reports about n2 at any time within 40 s. */
function causes(atMaster: Checks, atStandby: Checks | null, isComplete = true): readonly string[] {
  const [master, standby, reach] = [new ProxyLists(), new ProxyLists(), new ProxyReach(nodes[1] as Voter)];
  const found = new Set<string>();
  const receive = (lists: ProxyLists, checks: readonly string[], now: number): void => {
    for (const [address = '', query] of checks.map((one) => one.split('?')))
      lists.add({ address, query: new URLSearchParams(query) }, now);
    lists.forgetSilent(now);
  };
  for (let second = 0; second < 40; second++) {
    // The standby's report is a second old.
    const heard = atStandby === null ? undefined : { ids: standby.running.map(idOf), isComplete };
    receive(master, atMaster(second), second * 1000);
    receive(standby, atStandby?.(second) ?? [], second * 1000);
    const isUnlisted = (proxy: (typeof master.running)[number]) =>
      unlistedNodes(proxy, nodes, 'n1').includes('n2');
    reach.take({ proxies: master.running, heard, isUnlisted, failoverMs: 15_000 }, second * 1000 + 1);
    for (const { cause, proxies } of reach.unreached) found.add(`${cause}: ${proxies}`);
  }
  return [...found];
}

const always =
  (...checks: readonly string[]): Checks =>
  () =>
    checks;
const during =
  (isAsking: (second: number) => boolean, check = `a?${older}`): Checks =>
  (second) =>
    isAsking(second) ? [check] : [];
const restarts = during((second) => second < 10 || second > 16);

const cases: readonly (readonly [string, Checks, Checks | null, readonly string[]])[] = [
  [
    'one of two proxies is blocked',
    always(`a?${older}`, `b?${older}`),
    always(`a?${older}`),
    ['listener: p on b'],
  ],
  ['a proxy is blocked later', always(`a?${older}`), during((second) => second < 10), ['listener: p on a']],
  ['a proxy starts', during((second) => second > 10), during((second) => second > 10), []],
  ['a proxy restarts', restarts, restarts, []],
  [
    'a proxy with slow checks dies',
    during((s) => s % 5 === 4 && s < 15),
    during((s) => s % 5 === 0 && s < 15),
    [],
  ],
  ['the standby has a worker of 0.8.0', always(`a?${older}`), null, []],
  [
    'an IPv6 listener gets IPv4 checks',
    always(`a?${older}`, `b?${older}`),
    always(`::ffff:a?${older}`),
    ['listener: p on b'],
  ],
  ['NAT hides two older files', always(`a?${older}`, `b?${older}`), always(`nat?${older}`), []],
  [
    'NAT hides one of two newer files',
    always(`a?${newer('x')}`, `b?${newer('y')}`),
    always(`nat?${newer('x')}`),
    ['listener: p on y (b)'],
  ],
  ['the file lacks the standby', always('a?proxy=p&nodes=n1:5432'), always(), ['unlisted: p on a']],
  [
    'the file has another name for the standby',
    during((s) => s > 0, 'a?proxy=p&nodes=n1:5432,other:5432'),
    always('a?proxy=p&nodes=n1:5432,other:5432'),
    [],
  ],
  ['the PostgreSQL port is blocked', always(`a?${newer('x', '1,0')}`), null, ['server: p on x (a)']],
  [
    'the server has just restarted',
    (s) => [`a?${newer('x', s < 9 ? '1,0' : '1,1')}`],
    always(`a?${newer('x')}`),
    [],
  ],
];

for (const [name, atMaster, atStandby, expected] of cases)
  test(`unreached nodes, when ${name}`, () => assert.deepEqual(causes(atMaster, atStandby), expected));

test('a worker that has just started may not have been asked yet', () =>
  assert.deepEqual(causes(always(`a?${older}`), always(), false), []));

test('the ids of the proxies yield to every other entry of the report', () => {
  const heardProxies = { ids: Array.from({ length: 40 }, (_, i) => `id${10 + i}`), isComplete: true };
  const report = { failures: [], endDates: [], heardProxies };
  assert.deepEqual(parseWorkerReport(reportComment(report)), report);
  const proxyGaps = [{ proxy: 'p', nodes: ['n'.repeat(900)] }];
  assert.deepEqual(parseWorkerReport(reportComment({ ...report, proxyGaps })), {
    failures: [],
    endDates: [],
    proxyGaps,
  });
});
