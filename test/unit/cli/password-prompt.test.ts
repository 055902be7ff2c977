/** The password prompt on a real terminal, against a scripted server that records the passwords. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { type TestContext, test } from 'node:test';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper, startOnTerminal } from '../../support/command-line.js';
import { failed } from '../../support/outcomes.js';
import { ScriptedServer } from '../../support/scripted-server.js';
import { skipLoudly } from '../../support/skip.js';

async function serverFor(context: TestContext, asksPassword: boolean): Promise<ScriptedServer> {
  const server = await ScriptedServer.start({ asksPassword, answer: () => 'logged in' });
  context.after(() => server.stop());
  return server;
}

const inClearText = (server: ScriptedServer): string => `${server.conninfo} require_auth=password`;

function onTerminal(title: string, body: (context: TestContext) => Promise<void>): void {
  test(title, (context) =>
    spawnSync('script', ['--version']).status === 0
      ? body(context)
      : skipLoudly(context, 'script is missing'),
  );
}

/** Types `keys` at the prompt, and returns the exit code and the screen. */
async function typing(args: readonly string[], keys: string): Promise<readonly [number | null, string]> {
  const running = startOnTerminal(args);
  await until('the prompt is shown', () => running.out().includes('Password'));
  running.child.stdin?.write(keys);
  return [await running.ended, running.out()];
}

onTerminal('a command prompts once, without echo, if the server asks for a password', async (context) => {
  for (const command of ['status', 'check', 'migrate']) {
    const server = await serverFor(context, true);
    const [, screen] = await typing([command, '-d', inClearText(server)], 'hush äx\u007f!\r');
    assert.match(screen, /^Password for user u: \r\n/);
    assert.doesNotMatch(screen, /hush|Password[\s\S]*Password/);
    assert.deepEqual([...new Set(server.passwords)], ['hush ä!'], command);
  }
});

onTerminal(
  '-W prompts even if the server needs no password, and Ctrl-C ends the command',
  async (context) => {
    const server = await serverFor(context, false);
    assert.deepEqual(await typing(['status', '-W', '-d', server.conninfo], 'hu\u0003'), [
      130,
      'Password: \r\n',
    ]);
  },
);

onTerminal('there is no prompt with -w, with a known password, or if none is needed', async (context) => {
  const [asking, trusting] = [await serverFor(context, true), await serverFor(context, false)];
  const cases: readonly (readonly [readonly string[], RegExp])[] = [
    [['-w', '-d', inClearText(asking)], /none was given/],
    [['-d', `${inClearText(asking)} password=known`], /logged in/],
    [['-d', trusting.conninfo], /logged in/],
  ];
  for (const [flags, outcome] of cases) {
    const running = startOnTerminal(['status', ...flags]);
    await running.ended;
    assert.match(running.out(), outcome);
    assert.doesNotMatch(running.out(), /Password/);
  }
});

test('without a terminal, a missing password is an error', async (context) => {
  const server = await serverFor(context, true);
  failed(await pgkeeper(['status', '-d', inClearText(server)]), 3, /^pgkeeper: .*none was given/);
});
