/** `pgkeeper help` for reason codes, settings and terms. No server is needed. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { workerCodes } from '../../../src/cli/commands/reference/codes.js';
import {
  mentionLines,
  nearestNames,
  topicHelp,
  topicNames,
} from '../../../src/cli/commands/reference/help-topics.js';
import { isWarning } from '../../../src/core/model/reasons.js';
import { definitionOf, definitions } from '../../../src/settings/settings.js';
import { glossary } from '../../../src/text/glossary.js';
import { guardCodes } from '../../../src/text/other-codes.js';
import { pgkeeper, program } from '../../support/command-line.js';
import { failed } from '../../support/outcomes.js';

const fromDist = (path: string): string => readFileSync(join(dirname(program), path), 'utf8');
const helpOf = (word: string): string => topicHelp(word) ?? assert.fail(`no help for ${word}`);

test('every warning has advice that is more than a link', () => {
  for (const { name, advice } of workerCodes.filter((code) => isWarning(code.name)))
    assert.match(advice ?? '', /^(?!See \[)./, name);
});

test('every code of the guard is explained', () => {
  const logged = fromDist('../src/process/guard/guard.ts').match(/(?<=')guard-[a-z-]+(?=')/g);
  assert.deepEqual(new Set(logged), new Set(Object.keys(guardCodes)));
});

test('no topic shows Markdown, and all but the paths fits 80 columns', () => {
  for (const name of topicNames) {
    assert.doesNotMatch(helpOf(name), /\]\(|[`{}]|\*\*/, name);
    assert.doesNotMatch(helpOf(name), /^(?!.*\.md).{81}/m, name);
  }
});

test('a code shows its message, its advice and its page', async () => {
  const { code, out } = await pgkeeper(['help', 'disk-full']);
  assert.equal(code, 0);
  assert.match(out, /warning.*<path> is full.*Free up space, but.*docs\/disk-full\.md\n$/s);
  assert.equal(helpOf('[disk-full]'), helpOf('disk-full'));
});

test('a setting is found by each of its spellings', async () => {
  const { code, out } = await pgkeeper(['help', '--lease-ttl']);
  assert.equal(code, 0);
  assert.match(out, /Default: 2\/3 of T\n.*pgkeeper set pg_keeper\.lease_ttl=VALUE/s);
  for (const word of [
    'lease_ttl',
    'lease-ttl',
    'pgkeeper.lease_ttl',
    'pg_keeper.lease_ttl',
    'PGKEEPER_LEASE_TTL=2s',
  ])
    assert.equal(`${helpOf(word)}\n`, out, word);
  assert.equal(helpOf('keepalives_time'), helpOf('keepalive_time'));
});

test('a setting offers only the ways that can change it', () => {
  assert.doesNotMatch(helpOf('node_name'), /pgkeeper set/);
  assert.doesNotMatch(helpOf('pgbouncer'), /--pgbouncer/);
  assert.doesNotMatch(helpOf('gate'), /--gate|PGKEEPER_GATE/);
});

test('a command wins, and names its namesake', async () => {
  assert.deepEqual(await pgkeeper(['help', 'status']), await pgkeeper(['status', '--help']));
  assert.match(
    (await pgkeeper(['help', 'priority'])).out,
    /^Usage: pgkeeper priority .*"pgkeeper help pg_keeper\.priority"/s,
  );
});

test('a term is found by its name and its aliases, in any case and as several words', async () => {
  for (const { name, aliases } of glossary)
    for (const word of [name, name.toUpperCase(), ...aliases])
      assert.ok(helpOf(word).includes(`${name}: term\n`), word);
  const { code, out } = await pgkeeper(['help', 'Commit', 'gate']);
  assert.equal(code, 0);
  assert.match(out, /^commit gate: term\n.*module inside PostgreSQL.*docs\/gate\.md\n$/s);
  assert.match(helpOf('T'), /^failover timeout: term/);
  failed(await pgkeeper(['help', 'commit', 'gat']), 2, /nearest names are:\n {2}commit-gate\n/);
});

test('a term follows the command, code or setting of the same name', async () => {
  assert.match((await pgkeeper(['help', 'switchover'])).out, /^Usage: .*\nswitchover: term\n/s);
  assert.match(helpOf('lease'), /^lease: finding\n.*\nlease: term\n/s);
  assert.match(helpOf('gate'), /^pg_keeper\.gate: setting\n.*\ncommit gate: term\n/s);
});

test('an unknown word is a usage error with the nearest names', async () => {
  failed(await pgkeeper(['help', 'server-frozn']), 2, /nearest names are:\n {2}server-frozen\n/);
  assert.deepEqual(nearestNames('staus', ['status']), ['status']);
  assert.deepEqual(nearestNames('keepalive', []), ['keepalive_time', 'keepalive_count']);
  for (const word of ['', 'constructor'])
    assert.deepEqual([topicHelp(word), nearestNames(word, [])], [null, []]);
});

test('"help settings" lists every setting with its meaning', async () => {
  const { code, out } = await pgkeeper(['help', 'settings']);
  assert.equal(code, 0);
  for (const { name } of [...definitions, { name: 'gate' }])
    assert.match(out, new RegExp(`^ {2}${name} +\\S`, 'm'));
  assert.match(out, /^ {2}backup_every +time between scheduled backups$/m);
});

test('an unknown word lists the commands, settings and codes that mention it', async () => {
  const outcome = await pgkeeper(['help', 'Schedule']);
  failed(
    outcome,
    2,
    /Commands that mention "Schedule":\n {2}backup .*Settings .*\n {2}backup_at .*\n {2}backup_every .*Codes /s,
  );
  assert.doesNotMatch(outcome.err, /^.{81}|\]\(|`/m);
  for (const word of ['nonsense', 'of']) assert.deepEqual(mentionLines(word, []), []);
});

test('the help of backup leads to the schedule', async () => {
  const { out } = await pgkeeper(['backup', '--help']);
  assert.ok(out.includes(`${definitionOf('backup_at')?.fallback} UTC`));
  assert.match(out, /pg_keeper\.backup_every.*\n {2}pgkeeper set pg_keeper\.backup_at=03:30\n/s);
});

test('the bundles of the worker and the guard lack the advice', () => {
  for (const table of ['reasonAdvice', 'guardCodes', 'var glossary'])
    assert.deepEqual(
      ['main.js', 'guard-main.js', 'help-topics.js'].filter((name) => fromDist(name).includes(table)),
      ['help-topics.js'],
    );
});

test('every finding that can reach a page is explained', () => {
  const folder = join(dirname(program), '../src/cluster/diagnosis/subjects');
  const source = readdirSync(folder).map((name) => readFileSync(join(folder, name), 'utf8'));
  const conditions = [...source.join('').matchAll(/condition\('([\w-]+)', ([^;]*);/g)];
  assert.ok(conditions.length > 50);
  for (const [, code = '', rest = ''] of conditions)
    if (!/^'(ok|warning)'.*\[\s*'check',?\s*\]|^'problem', 'following'/s.test(rest)) helpOf(code);
  assert.match(helpOf('archive-failing'), /finding.*archive_command/s);
});
