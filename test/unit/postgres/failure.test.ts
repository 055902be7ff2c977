/** Classifies connection failures. Only a reply from a running server counts as a sign of life. */
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { test } from 'node:test';
import { isSignOfLife } from '../../../src/core/model/types.js';
import { ConninfoError, classifyFailure, speaksProtocol } from '../../../src/postgres/client/failure.js';
import { linkFailureOf } from '../../../src/postgres/voting/link-failure.js';

/** An error in the form that Node.js gives it. */
function systemError(code: string): Error {
  return Object.assign(new Error(`connect ${code} 10.0.0.9:5432`), { code, errno: -1, syscall: 'connect' });
}

test('an error from the local kernel, known or not, is never a sign of life', () => {
  const codes = ['ECONNREFUSED', 'ETIMEDOUT', 'EHOSTUNREACH', 'EACCES', 'EPERM', 'ENETDOWN', 'EADDRNOTAVAIL'];
  for (const code of [...codes, 'EMFILE', 'ENOBUFS', 'EPROTO']) {
    const { kind } = classifyFailure(systemError(code));
    assert.equal(speaksProtocol(kind), false, code);
    assert.equal(isSignOfLife(linkFailureOf(kind)), false, code);
  }
});

test('an error from the server is a sign of life', () => {
  for (const [code, message] of [
    ['53300', 'sorry, too many clients already'],
    ['28P01', 'password authentication failed for user "pgkeeper"'],
    ['XX000', 'something unheard of'],
  ] as const) {
    const { kind } = classifyFailure(Object.assign(new Error(message), { code, routine: 'x' }));
    assert.equal(isSignOfLife(linkFailureOf(kind)), true, code);
  }
});

test('a local error is neither a sign of life nor evidence of a crash', async () => {
  const missingFile: unknown = await readFile('/nonexistent/root.crt').catch((error: unknown) => error);
  for (const error of [missingFile, new ConninfoError('invalid connect_timeout value'), new TypeError('x')]) {
    const { kind } = classifyFailure(error);
    assert.deepEqual([kind, speaksProtocol(kind), linkFailureOf(kind)], ['local', false, 'unreachable']);
  }
});

test("the text of a server's error does not decide its kind", () => {
  for (const message of ['timeout', 'connection closed', 'SASL', 'Verbindung beendet'])
    assert.equal(classifyFailure(Object.assign(new Error(message), { code: 'XX000' })).kind, 'other');
});

test("a shutdown is told from a startup in each of the server's languages", () => {
  const kindOf = (message: string) =>
    classifyFailure(Object.assign(new Error(message), { code: '57P03' })).kind;
  for (const [stopping, starting] of [
    ['das Datenbanksystem fährt herunter', 'das Datenbanksystem startet'],
    ['el sistema de base de datos está apag\ufffdndose', 'el sistema de base de datos está iniciándose'],
    ["le système de base de données s'arrête", 'le système de bases de données se lance'],
    ['il database si sta spegnendo', 'il database si sta avviando'],
    ['データベースシステムはシャットダウンしています', 'データベースシステムは起動処理中です'],
    ['მონაცემთა ბაზის სისტემა ითიშება', 'მიმდინარეობს მონაცემთა ბაზის სისტემის გაშვება'],
    ['데이터베이스 시스템이 중지 중입니다', '데이터베이스 시스템이 새로 가동 중입니다.'],
    ['система баз данных останавливается', 'система баз данных запускается'],
    ['databassystemet stänger ner', 'databassystemet startar upp'],
    ['система бази даних завершує роботу', 'система бази даних запускається'],
    ['数据库系统停止中', '数据库系统启动中'],
  ] as const)
    assert.deepEqual([kindOf(stopping), kindOf(starting)], ['shutting-down', 'starting-up'], stopping);
});
