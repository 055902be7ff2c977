/** The completion scripts in the real shells, and the man page in the real man. */
import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, type TestContext, test } from 'node:test';
import { outlineOf } from '../../../src/cli/commands/reference/outline.js';
import { createProgram } from '../../../src/cli/program.js';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper, program } from '../../support/command-line.js';
import { failed } from '../../support/outcomes.js';
import { skipLoudly } from '../../support/skip.js';

const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-completion-'));
mkdirSync(join(folder, 'data-folder'));
writeFileSync(join(folder, 'data-file'), '');
after(() => rmSync(folder, { recursive: true, force: true }));
const env = { PATH: process.env['PATH'], HOME: folder, TERM: 'xterm', MANWIDTH: '80' };
const { commands } = outlineOf(createProgram(() => undefined));

/** What is typed before Tab, and the last word after it. */
const cases: readonly (readonly [typed: string, completed: string])[] = [
  ['switcho', 'switchover'],
  ['--vers', '--version'],
  ['switchover n2 --dry', '--dry-run'],
  ['role --is m', 'master'],
  ['role --is=st', '--is=standby'],
  ['maintenance -h db1 --port=5432 n2 of', 'off'],
  ['completion z', 'zsh'],
  ['backup li', 'list'],
  ['worker --keepalive-ti', '--keepalive-time'],
  ['help expl', 'explain'],
  ['help server-fro', 'server-frozen'],
  ['help worker_gr', 'worker_grace'],
  ['clone -D data-', 'data-folder/'],
  ['check --config data-fi', 'data-file'],
];

function lacks(context: TestContext, ...programs: string[]): boolean {
  const missing = programs.find((name) => spawnSync(name, ['--version']).error !== undefined);
  if (missing !== undefined) skipLoudly(context, `${missing} is missing`);
  return missing !== undefined;
}

async function writeScript(shell: string): Promise<void> {
  writeFileSync(join(folder, `script.${shell}`), (await pgkeeper(['completion', shell])).out);
}

for (const [shell, line, setup] of [
  ['bash', 'bash --norc --noprofile', ':'],
  ['zsh', 'zsh -f', 'autoload -U compinit; compinit -u -D; unsetopt auto_remove_slash'],
] as const)
  test(`${shell} completes commands, options and values on a terminal`, async (context) => {
    if (lacks(context, shell, 'script')) return;
    await writeScript(shell);
    const child = spawn('script', ['--quiet', '--command', line, '/dev/null'], { cwd: folder, env });
    context.after(() => child.kill('SIGKILL'));
    let screen = '';
    child.stdout.on('data', (chunk: Buffer) => {
      screen += chunk.toString();
    });
    // The function stands in for the program, and shows the last word of the completed line.
    const show = 'pgkeeper() { for last; do :; done; echo "GOT$((1))<$last>"; }';
    const lastWords = (): readonly string[] =>
      [...screen.matchAll(/GOT1<(.*?)>/g)].map(([, word = '']) => word);
    const keys = [
      `${setup}; source script.${shell}; ${show}; pgkeeper ready`,
      ...cases.map(([typed]) => `pgkeeper ${typed}\t`),
    ];
    for (const [i, typed] of keys.entries()) {
      child.stdin.write(`${typed}\n`);
      await until(`${shell} has run ${typed}`, () => lastWords().length > i);
    }
    child.stdin.write('exit\n');
    await new Promise((resolve) => child.once('close', resolve));
    assert.deepEqual(lastWords(), ['ready', ...cases.map(([, completed]) => completed)]);
  });

test('fish completes commands, options and values', async (context) => {
  if (lacks(context, 'fish')) return;
  await writeScript('fish');
  const asks = cases.map(([typed]) => `complete -C 'pgkeeper ${typed}' | head -1 | cut -f1`);
  const script = ['source script.fish', ...asks].join('; ');
  const { stdout, stderr } = spawnSync('fish', ['--no-config', '-c', script], {
    cwd: folder,
    env,
    encoding: 'utf8',
  });
  assert.equal(stderr, '');
  assert.deepEqual(
    stdout.trim().split('\n'),
    cases.map(([, completed]) => completed),
  );
});

test('an unknown shell is a usage error', async () => {
  failed(await pgkeeper(['completion', 'csh']), 2, /bash, zsh, fish/);
});

test('the man page that package.json names shows every public command and option, without a warning', (context) => {
  if (lacks(context, 'man')) return;
  const root = dirname(dirname(program));
  const { man } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as { readonly man: string };
  const { stdout, stderr } = spawnSync('man', ['--warnings', '-l', join(root, man)], {
    env,
    encoding: 'utf8',
  });
  assert.equal(stderr, '');
  assert.ok(commands.length > 20);
  for (const { name, options } of commands) {
    assert.ok(stdout.includes(`   pgkeeper ${name} [options]`), name);
    for (const flag of options.flatMap(({ flags }) => flags))
      assert.ok(stdout.includes(flag), `${name} ${flag}`);
  }
  assert.doesNotMatch(stdout, /pgkeeper guard/);
});
