/** The help, and the spellings that users of psql, Patroni and repmgr try first. No server is needed. */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { test } from 'node:test';
import { Command } from 'commander';
import { parseSince } from '../../../src/cli/commands/events.js';
import { nextSteps } from '../../../src/cli/commands/migrate.js';
import { requestedTarget } from '../../../src/cli/commands/switchover/switchover.js';
import { createProgram } from '../../../src/cli/program.js';
import { examplesOf, exampleText } from '../../../src/text/command-examples.js';
import { pgkeeper } from '../../support/command-line.js';
import { failed } from '../../support/outcomes.js';

const newProgram = () => createProgram(() => undefined);

function commandNamed(name: string): Command {
  const command = newProgram().commands.find((one) => one.name() === name);
  assert.ok(command !== undefined, `there is no command ${name}`);
  return command;
}

function assertFits(text: string): void {
  assert.deepEqual(
    text.split('\n').filter((line) => line.length > 80),
    [],
  );
}

test('--help lists 20 commands, and says where the others are', async () => {
  const { out } = await pgkeeper(['--help']);
  assertFits(out);
  assert.equal(out.match(/^ {2}[a-z-]+ {2,}[A-Z]/gm)?.length, 20);
  assert.match(out, /"pgkeeper help commands"/);
  assert.match((await pgkeeper(['add-witnes'])).err, /Did you mean add-witness\?/);
});

test('the help of worker and check points to the settings, whose flags still work', () => {
  for (const name of ['worker', 'check']) {
    assert.doesNotMatch(helpOf(name), /--keepalive-time/);
    assert.match(helpOf(name), /--config .*--data-directory .*"pgkeeper help settings"/s);
    assert.doesNotThrow(() => parse([name, '--keepalive-time', '1s']));
  }
});

test('help commands lists every public command in a group, one line each, and fits 80 columns in a pipe', async () => {
  const { code, out } = await pgkeeper(['help', 'commands']);
  assert.equal(code, 0);
  assertFits(out);
  assert.deepEqual(out.match(/^\S.*:$/gm), [
    'Options:',
    'Set up a node:',
    'Inspect the cluster:',
    'Planned work:',
    'Emergencies:',
    'Nodes and witnesses:',
    'Replicas:',
    'Installation and services:',
    'Other:',
  ]);
  assert.match(out, /^Set up a node:\n {2}init .*\n {2}join .*\n {2}run .*\n {2}run-pool .*\n\n/m);
  assert.doesNotMatch(out, /^ {3}/m, 'no summary is wrapped');
  for (const command of newProgram().commands)
    assert.equal(
      out.includes(`\n  ${command.name()} `),
      ![
        'guard',
        'check-for-worker',
        'update-proxies',
        'before-stop',
        'upgrade-check',
        'switch-version',
      ].includes(command.name()),
      command.name(),
    );
});

test('the help of every command fits 80 columns', () => {
  for (const command of newProgram().commands) assertFits(command.helpInformation());
});

test("a command's help lists its own options before connection options and settings", () => {
  const help = commandNamed('check').helpInformation();
  assert.deepEqual(help.match(/^\S.*:$/gm), ['Options:', 'Connection options:', 'Settings:']);
  assert.match(help, /^Options:\n {2}--verbose /m);
});

test('the examples use only commands and flags that exist', async () => {
  const examples = [...(await pgkeeper(['--help'])).out.matchAll(/^ {2}pgkeeper (\S+) (.*)$/gm)];
  assert.ok(examples.length >= 3);
  for (const [line, name = '', rest = ''] of examples)
    assert.deepEqual(commandNamed(name).parseOptions(rest.split(' ')).unknown, [], line);
});

/** The public commands, and each step of those that have steps. */
function helpPages(): readonly string[] {
  const program = newProgram();
  return program
    .createHelp()
    .visibleCommands(program)
    .flatMap((command) => {
      const steps = command.commands.map((step) => step.name());
      return [command.name(), ...steps.map((step) => `${command.name()} ${step}`)];
    });
}

/** What `pgkeeper PAGE --help` prints. */
function helpOf(page: string): string {
  const [name = '', ...step] = page.split(' ');
  const parts: string[] = [];
  const command = commandNamed(name);
  for (const one of [command, ...command.commands])
    one.configureOutput({ writeOut: (text) => parts.push(text) });
  assert.throws(() => command.parse([...step, '--help'], { from: 'user' }), {
    code: 'commander.helpDisplayed',
  });
  return parts.join('');
}

/** Parses with the command's real options and arguments, but without its hooks and its action. */
function parse([name = '', ...rest]: readonly string[]): void {
  const { options, registeredArguments, commands } = commandNamed(name);
  const copy = new Command().exitOverride().configureOutput({ writeErr: () => undefined });
  for (const option of options) copy.addOption(option);
  for (const argument of registeredArguments) copy.addArgument(argument);
  for (const step of commands) copy.command(step.name());
  copy.parse(rest, { from: 'user' });
}

test('every command and step shows an example, within 80 columns', () => {
  for (const page of helpPages()) {
    const help = helpOf(page);
    assert.ok(help.includes(`\nExamples:\n  # `) && help.includes(`\n  pgkeeper ${page}`), page);
    assertFits(help);
  }
});

test('every example is accepted by the options and arguments of its command', () => {
  assert.throws(() => parse(['status', '--nonsense']));
  assert.throws(() => parse(['rebuild']));
  for (const page of helpPages()) {
    const script = `pgkeeper() { printf '%s\\t' "$@"; echo; }\n${exampleText(page)}`;
    const lines = execFileSync('sh', ['-c', script], { encoding: 'utf8' }).trimEnd().split('\t\n');
    assert.equal(lines.length, examplesOf(page).length, page);
    const help = helpOf(page).split('Examples:')[0] ?? '';
    for (const words of lines.map((line) => line.split('\t'))) {
      assert.doesNotThrow(() => parse(words), words.join(' '));
      for (const flag of words.filter((word) => word.startsWith('--')))
        assert.ok(help.includes(` ${flag} `) || help.includes('also a flag'), `${page} ${flag}`);
    }
  }
});

test('a step has its own help, with only its own options', async () => {
  const now = await pgkeeper(['backup', 'now', '--help']);
  assert.equal(now.code, 0);
  assert.match(now.out, /^Usage: pgkeeper backup now \[options\]\n.*--full +take a full backup.*--host/s);
  assert.doesNotMatch(now.out, /--repository|backup list/);
  assert.deepEqual(await pgkeeper(['help', 'backup', 'now']), now);
  assert.doesNotMatch(helpOf('backup setup'), /--full|--host/);
  assert.match(helpOf('backup'), /--repository <place> +setup: .*--full +now: /s);
  assert.equal((await pgkeeper(['help', 'backup', 'never'])).code, 2);
});

test("a step's options may come before the step, and a missing or unknown step is a usage error", async () => {
  for (const words of [
    ['backup', '--restart', 'now'],
    ['backup', 'now', '--restart'],
  ])
    failed(await pgkeeper(words), 2, /backup now takes no --restart/);
  failed(await pgkeeper(['backup']), 2, /setup.*now.*list/s);
  failed(await pgkeeper(['restore', 'opn']), 2, /Did you mean open\?/);
});

test('init and join group their options', () => {
  for (const name of ['init', 'join'])
    assert.match(commandNamed(name).helpInformation(), /^Options:\n.*^This node:\n.*^Move from Patroni:\n/ms);
});

test('-?, a bare -h and "help" show the same as --help', async () => {
  const expected = await pgkeeper(['--help']);
  for (const word of ['-?', '-h', 'help']) assert.deepEqual(await pgkeeper([word]), expected, word);
  const status = await pgkeeper(['status', '-?']);
  assert.equal(status.code, 0);
  assert.match(status.out, /^Usage: pgkeeper status /);
});

test('-h is still the host, and is no request for help if anything follows it', async () => {
  const status = commandNamed('status');
  status.parseOptions(['-h', 'db1']);
  assert.equal(status.opts()['host'], 'db1');
  const misplaced = await pgkeeper(['-h', 'db1', 'status']);
  assert.deepEqual([misplaced.code, misplaced.out], [2, '']);
});

test('"version" prints the same as --version', async () => {
  const outcome = await pgkeeper(['version']);
  assert.match(outcome.out, /^\d+\.\d+\.\d+\n$/);
  assert.deepEqual(outcome, await pgkeeper(['--version']));
});

test('a command of Patroni or repmgr is a usage error that points to the right command', async () => {
  const cases: readonly (readonly [string, RegExp])[] = [
    ['list --format json', /"pgkeeper status"/],
    ['show state', /"pgkeeper status"/],
    ['topology', /"pgkeeper status"/],
    ['cluster show', /"pgkeeper status"/],
    ['promote n2', /"pgkeeper switchover NODE".*"pgkeeper failover NODE"/s],
    ['reload', /SIGHUP/],
    ['help list', /"pgkeeper status"/],
  ];
  for (const [line, pointer] of cases) {
    const { code, out, err } = await pgkeeper(line.split(' '));
    assert.deepEqual([code, out], [2, ''], line);
    assert.match(err, /^error: unknown command '/);
    assert.match(err, pointer);
    assert.doesNotMatch(err, /Did you mean/);
    assertFits(err);
  }
});

test('a misspelt command still gets a suggestion', async () => {
  const { code, err } = await pgkeeper(['staus']);
  assert.equal(code, 2);
  assert.match(err, /Did you mean status\?/);
});

test('switchover takes its target from the argument or --candidate, and refuses two', async () => {
  assert.equal(requestedTarget(undefined, 'n2'), 'n2');
  assert.equal(requestedTarget('n2', undefined), 'n2');
  assert.equal(requestedTarget('n2', 'n2'), 'n2');
  assert.equal(requestedTarget(undefined, undefined), null);
  // The invalid port keeps the command from connecting anywhere, should the refusal ever be lost.
  const { code, err } = await pgkeeper(['switchover', 'n2', '--candidate', 'n3', '-p', 'none']);
  assert.equal(code, 2);
  assert.match(err, /two targets were given, n2 and --candidate n3/);
});

test('migrate names the next steps: role, workers and nodes after an installation, no nodes after an upgrade', () => {
  const installed = nextSteps(['0001_pg_keeper-0.1.0', '0002_pg_keeper-0.2.0']).join('\n');
  assert.match(installed, /grants\.sql.*pgkeeper worker.*pgkeeper\.add_node/s);
  assert.ok(existsSync(/ -f '?(.*grants\.sql)/.exec(installed)?.[1] ?? ''));
  const upgraded = nextSteps(['0002_pg_keeper-0.2.0']).join('\n');
  assert.match(upgraded, /grants\.sql.*pgkeeper check.*Restart the workers/s);
  assert.doesNotMatch(upgraded, /add.node/);
});

test('events takes -f for --follow and -n for --limit', () => {
  const events = commandNamed('events');
  events.parseOptions(['-f', '-n', '5']);
  assert.deepEqual(events.opts(), { follow: true, limit: '5' });
});

test('events --since takes a duration, or a timestamp that is UTC by default', () => {
  const since = (text: string) => parseSince(text, Date.parse('2026-03-01T12:00:00Z')).toISOString();
  assert.equal(since('1h'), '2026-03-01T11:00:00.000Z');
  assert.equal(since('59d'), '2026-01-01T12:00:00.000Z');
  assert.equal(since('2026-01-31'), '2026-01-31T00:00:00.000Z');
  assert.equal(since('2026-01-31 14:00'), '2026-01-31T14:00:00.000Z');
  assert.equal(since('2026-01-31 14:00:05.25+01'), '2026-01-31T13:00:05.250Z');
  assert.equal(since('2026-01-31T14:00:05.123Z'), '2026-01-31T14:00:05.123Z');
  for (const text of ['', 'yesterday', '-1h', '2026-02-30', '2026-13-01', '2026-01-31 25:00'])
    assert.throws(() => since(text), /neither a duration nor a timestamp/, text);
});

test('status --watch takes an optional interval, and refuses a bad one', async () => {
  const status = commandNamed('status');
  status.parseOptions(['--watch', '--json']);
  assert.deepEqual(status.opts(), { watch: true, json: true });
  for (const interval of ['soon', '0']) {
    const { code, err } = await pgkeeper(['status', '--watch', interval, '-h', '127.0.0.1', '-p', '1']);
    assert.equal(code, 2);
    assert.match(err, /^pgkeeper: --watch: /);
  }
});
