/**
 * How the advice of the SQL functions is rewritten for the command line, and the warnings that commands give
 * before work on a node.
 */

import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { sqlFailure } from '../../../src/cluster/connection/sql-failure.js';
import { missingVotes } from '../../../src/cluster/diagnosis/moves/readiness.js';
import { notOnStandby } from '../../../src/cluster/polls/on-master.js';
import { withoutRepeatedReasons } from '../../../src/cluster/requests/switchover-request.js';
import { asCommandAdvice } from '../../../src/terminal/command-advice.js';
import { CommandFailure } from '../../../src/terminal/exit-codes.js';
import { Refusals } from '../../../src/terminal/refusals.js';
import { clusterOf, gone, voterOf } from '../../support/cluster-polls.js';

const translations: readonly (readonly [sql: string, advice: string])[] = [
  ["first: SELECT pgkeeper.del_node('n2');", 'first: pgkeeper del-node n2'],
  ["SELECT pgkeeper.del_witness('w'); first.", 'pgkeeper del-witness w first.'],
  ['Register it: SELECT pgkeeper.add_node(...).', 'Register it: pgkeeper add-node NAME CONNINFO.'],
  ['SELECT pgkeeper.switchover().', 'pgkeeper switchover.'],
  ["SELECT pgkeeper.switchover('n2').", 'pgkeeper switchover n2.'],
  [
    'or SELECT pgkeeper.resume() first; SELECT pgkeeper.resume(master_is_down => true).',
    'or pgkeeper resume first; pgkeeper resume --master-is-down.',
  ],
  [
    "SELECT pgkeeper.set_maintenance('n2', true, accept_no_candidate => true).",
    'pgkeeper maintenance n2 on --accept-no-candidate.',
  ],
  ["SELECT pgkeeper.set_maintenance('n2', false)", 'pgkeeper maintenance n2 off'],
  ["SELECT pgkeeper.set_priority('n2', 5)", 'pgkeeper priority n2 5'],
  // Arguments are quoted for the shell.
  ["SELECT pgkeeper.del_node('o''neil (1), b');", "pgkeeper del-node 'o'\\''neil (1), b'"],
  ["SELECT pgkeeper.del_node(E'a\\\\b');", "pgkeeper del-node 'a\\b'"],
  ['pgkeeper.del_node, then pgkeeper.add_node.', 'pgkeeper del-node, then pgkeeper add-node.'],
  ['set_maintenance: "n1" is the master', 'maintenance: "n1" is the master'],
  [
    'add_node writes, and a standby takes no writes',
    'pgkeeper add-node writes, and a standby takes no writes',
  ],
  ['pgkeeper.requests shows what becomes of it.', 'pgkeeper status shows it.'],
  // Text that does not advise a function call is unchanged.
  [
    'Empty it with DELETE FROM pgkeeper.node_info; then go on',
    'Empty it with DELETE FROM pgkeeper.node_info; then go on',
  ],
  ['node "n2" is registered already', 'node "n2" is registered already'],
];
for (const [sql, advice] of translations)
  test(`SQL advice becomes: ${advice}`, () => {
    assert.equal(asCommandAdvice(sql), advice);
  });

const functions = fileURLToPath(new URL('../../../../extension/sql/functions/', import.meta.url));

/** Every literal in a function's hints, with %L filled in as format() would. */
function hintsIn(sql: string): readonly string[] {
  return [...sql.matchAll(/\bhint = ((?:.|\n)*?);\n/g)].flatMap(([, expression = '']) =>
    [...expression.matchAll(/'((?:[^']|'')*)'/g)].map(([, text = '']) =>
      text.replaceAll("''", "'").replaceAll('%L', "'n2'"),
    ),
  );
}

test('no rewritten hint advises calling an SQL function', () => {
  const hints = readdirSync(functions).flatMap((name) =>
    hintsIn(readFileSync(join(functions, name), 'utf8')),
  );
  assert.ok(
    hints.some((hint) => /SELECT pgkeeper\.add_node/.test(hint)),
    'the hints were found',
  );
  for (const hint of hints)
    assert.doesNotMatch(asCommandAdvice(hint), /pgkeeper\.\w+ ?\(|pgkeeper\.(add|del|set)_/);
});

test('the message, detail and hint of an SQL error are all rewritten', () => {
  const error = Object.assign(new Error('set_priority: 2000000 is out of range'), {
    code: '22023',
    detail: 'pgkeeper.add_node comes first',
    hint: 'NULL: the setting of that server counts.',
  });
  const { message, hints } = sqlFailure(error);
  assert.equal(message, 'priority: 2000000 is out of range');
  assert.deepEqual(hints, ['pgkeeper add-node comes first', 'default: the setting of that server counts.']);
});

test('a missing privilege gets the hint about grants.sql, unless the function gives its own hint', () => {
  const denied = Object.assign(new Error('permission denied for view status'), { code: '42501' });
  assert.match(sqlFailure(denied).hints.join(), /deploy\/grants\.sql/);
  const there = Object.assign(new Error('the user of the conninfo may not see it'), {
    code: '42501',
    hint: 'On the witness: GRANT pg_monitor TO that user.',
  });
  assert.deepEqual(sqlFailure(there).hints, ['On the witness: GRANT pg_monitor TO that user.']);
});

test('a master-only command on a standby shows how to reach the master, without its password', () => {
  const n1 = { ...voterOf('n1', 1), conninfo: "host=10.0.0.1 password='hush hush' user=pgkeeper" };
  const nodes = [n1, voterOf('n2', 2)];
  const { message, hints, exitCode } = notOnStandby(clusterOf({}, { voters: nodes, nodes }), 'pause');
  assert.match(message, /^run this on the master, which is "n1"/);
  assert.deepEqual(hints, ["From here: pgkeeper pause ... -d 'host=10.0.0.1 user=pgkeeper'"]);
  assert.equal(exitCode, 4);
});

test('without a master, the hint does not point to the former master', () => {
  const lost = notOnStandby(clusterOf({ n1: { failure: gone } }), 'switchover');
  assert.match(lost.message, /^no master is reachable .*: the last master, n1, does not answer \(/);
  assert.match(lost.hints.join(), /pgkeeper explain.*pgkeeper failover/);
  const fenced = notOnStandby(clusterOf({ n1: { observation: { inRecovery: true } } }), 'switchover');
  assert.match(fenced.message, /: the last master, n1, is a standby now$/);
});

test('a reason that applies to every standby is reported once', () => {
  assert.equal(
    withoutRepeatedReasons(
      'n2 does not answer; without n1 there is no majority; n3 does not answer; without n1 there is no majority',
    ),
    'n2 does not answer; without n1 there is no majority; n3 does not answer',
  );
});

test('failed preconditions are reported together; a usage error decides the exit code, then a refusal', async () => {
  const refuse = (exitCode: 2 | 3 | 4, message: string) => () => {
    throw new CommandFailure(exitCode, message, [`fix ${message}`]);
  };
  const failureOf = async (...parts: readonly (() => unknown)[]) => {
    const found = new Refusals();
    for (const part of parts) await found.gather(part);
    try {
      found.complete({}, 'this');
    } catch (error) {
      if (error instanceof CommandFailure) return error;
    }
    return null;
  };
  assert.equal(await failureOf(() => 1), null);
  assert.equal((await failureOf(refuse(3, 'a')))?.message, 'a', 'a single failure is unchanged');
  const both = await failureOf(refuse(3, 'a'), refuse(4, 'b'));
  assert.equal(both?.exitCode, 4);
  assert.deepEqual(
    [both.message, ...both.hints],
    ['2 problems prevent this:', '- a', '  fix a', '- b', '  fix b'],
  );
  assert.equal((await failureOf(refuse(3, 'a'), refuse(4, 'b'), refuse(2, 'c')))?.exitCode, 2);
  const broken = () => {
    throw new TypeError('a mistake of the program');
  };
  await assert.rejects(failureOf(broken), TypeError);
});

test('before work on a node, the missing votes and the remaining majority are reported', () => {
  assert.equal(missingVotes(clusterOf(), 'n2'), null);
  const unheld = clusterOf({ n3: { poll: { voteHolder: null } } });
  assert.match(
    missingVotes(unheld, 'n2') ?? '',
    /^n1 holds 2 of 3 votes \(missing: n3\); without n2 only 1 would be left and 2 are needed, so the master could not/,
  );
  assert.equal(missingVotes(unheld, 'n3'), null, 'without it nothing more is lost');
  const twoVoters = [voterOf('n1', 1), voterOf('n2', 2)];
  const stopped = clusterOf(
    { n1: { poll: { voteHolder: null } }, n2: { poll: { voteHolder: null } } },
    { voters: twoVoters },
  );
  assert.match(missingVotes(stopped, 'n3') ?? '', /without n3 only 0 would be left/, 'it has no vote yet');
  const two = clusterOf({ n2: { poll: { voteHolder: null } }, n3: { failure: gone } });
  assert.match(
    missingVotes(two, 'n3') ?? '',
    /holds 1 of 3 votes \(missing: n2, n3\); without n3 only 1 would/,
  );
  assert.match(missingVotes(clusterOf({ n3: { failure: gone } }), 'n2') ?? '', /\(missing: n3\)/);
  const five = ['n1', 'n2', 'n3', 'n4', 'n5'].map((name, i) => voterOf(name, i + 1));
  const of = { voters: five, nodes: five };
  assert.match(
    missingVotes(clusterOf({ n5: { failure: gone } }, of), 'n2') ?? '',
    /3 would be left, 3 are needed/,
  );
});
