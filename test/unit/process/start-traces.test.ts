/** Finds the log messages that explain a failed start, in whichever log file they are. */
import assert from 'node:assert/strict';
import { appendFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { createServerControl } from '../../../src/process/server-control.js';
import { ServerLog } from '../../../src/process/start-traces.js';

test('only new messages are reported, including those in the logging collector’s file', () => {
  const data = mkdtempSync(join(tmpdir(), 'pgkeeper-words-'));
  try {
    const [own, collected] = [join(data, 'pgkeeper-start.log'), join(data, 'log', 'today.log')];
    writeFileSync(own, 'FATAL:  of yesterday\n');
    const first = new ServerLog(data);
    assert.equal(first.complaints(), '');
    mkdirSync(join(data, 'log'));
    writeFileSync(join(data, 'current_logfiles'), 'stderr log/today.log\n');
    appendFileSync(own, 'HINT:  Future log output will appear in directory "log".\n');
    writeFileSync(collected, 'LOG:  starting\nFATAL:  recovery aborted\nDETAIL:  max_connections = 5\n');
    assert.equal(first.complaints(), ' | FATAL:  recovery aborted | DETAIL:  max_connections = 5');
    assert.equal(new ServerLog(data).complaints(), '');
  } finally {
    rmSync(data, { recursive: true });
  }
});

test('for a log in another language, the last lines are shown', () => {
  const data = mkdtempSync(join(tmpdir(), 'pgkeeper-words-'));
  try {
    const words = new ServerLog(data, join(data, 'logfile'));
    writeFileSync(join(data, 'logfile'), 'ВАЖНО:  нет ключа\nСООБЩЕНИЕ:  конец\n');
    assert.equal(words.complaints(), ' | ВАЖНО:  нет ключа | СООБЩЕНИЕ:  конец');
  } finally {
    rmSync(data, { recursive: true });
  }
});

test('the error of a failed start includes the log messages', async () => {
  const data = mkdtempSync(join(tmpdir(), 'pgkeeper-words-'));
  try {
    const control = createServerControl({
      dataDirectory: () => data,
      binDirectory: () => null,
      startCommand: () => `echo 'FATAL:  no key file' >> '${join(data, 'pgkeeper-start.log')}'; exit 1`,
      stopCommand: () => '',
    });
    await assert.rejects(control.start(1000), /starting the server: exit code 1 \| FATAL: {2}no key file/);
  } finally {
    rmSync(data, { recursive: true });
  }
});
