/** POSTGRES_INITDB_ARGS, and the levels of the server's messages in the output of `pgkeeper run`. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  initdbArguments,
  initdbMethods,
  refuseOfficialVariables,
} from '../../../src/run/official-variables.js';
import { RoutineMessages } from '../../../src/run/routine-messages.js';

test('POSTGRES_INITDB_ARGS is read as a shell reads it', () => {
  process.env['PLACE'] = 'de';
  process.env['POSTGRES_INITDB_ARGS'] = `--locale="$PLACE"_DE a\\ b '$PLACE c' \\\n -Aident --auth-host md5`;
  assert.deepEqual(initdbArguments().slice(0, 4), ['--locale=de_DE', 'a b', '$PLACE c', '-Aident']);
  assert.deepEqual(initdbMethods(), { local: 'peer', host: 'md5' });
});

test('options of initdb that cannot hold are refused by name', () => {
  for (const [given, name] of Object.entries({
    '-X/wal': 'waldir',
    '--waldir /wal': 'waldir',
    '-D /d': 'pgdata',
    '--username=app': 'username',
  })) {
    process.env['POSTGRES_INITDB_ARGS'] = given;
    assert.throws(() => refuseOfficialVariables('postgres'), new RegExp(`--${name} is not supported`));
  }
  process.env['POSTGRES_INITDB_ARGS'] = '-U postgres --wal-segsize=32';
  assert.doesNotThrow(() => refuseOfficialVariables('postgres'));
});

test('a message stays an alarm unless the log shows a routine step as its cause', () => {
  const routine = new RoutineMessages(true);
  const levelOf = (line: string, following = ''): string | undefined =>
    /[A-Z]+(?=:)/.exec(routine.relabel(`${line}\n`, following))?.[0];
  const starting = '[5] FATAL:  the database system is starting up';
  const receiver = '[6] FATAL:  terminating walreceiver process due to administrator command';
  const ended = 'FATAL:  terminating connection due to administrator command';
  const marker = `[7] STATEMENT:  set synchronous_commit = on; select pg_logical_emit_message(true, 'pgkeeper', 'marker')\n`;
  assert.deepEqual([levelOf(starting), levelOf(receiver)], ['LOG', 'FATAL']);
  levelOf('[1] LOG:  received SIGHUP, reloading configuration files');
  levelOf('[2] LOG:  WAL receiver process shutdown requested');
  assert.deepEqual([levelOf(starting), levelOf(receiver)], ['FATAL', 'LOG']);
  assert.deepEqual(
    [levelOf(`[8] ${ended}`, marker), levelOf(`[7] ${ended}`), levelOf(`[7] ${ended}`)],
    ['FATAL', 'LOG', 'FATAL'],
  );
});
