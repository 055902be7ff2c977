/** The settings of the HTTP listener. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type ValidatedSettings, validateSettingValues } from '../../../src/settings/check.js';
import type { SettingName } from '../../../src/settings/settings.js';
import { mergeEntries } from '../../../src/settings/sources.js';

function judged(given: Partial<Record<SettingName, string>>): ValidatedSettings {
  const entries = Object.entries({ node_name: 'n1', ...given }).map(([name, text]) => ({
    name: name as SettingName,
    text,
    source: { kind: 'session' as const },
  }));
  return validateSettingValues(mergeEntries([entries]), { ownConninfo: '', dataDirectory: '/data' });
}

test('the listener is off unless http_listen has an address', () => {
  for (const given of [{}, { http_listen: '' }, { http_listen: 'OFF' }, { http_token_file: 'token' }])
    assert.equal(judged(given).settings?.http, null);
});

test('http_listen takes a name, an IPv4 or IPv6 address, or *', () => {
  const hosts = { 'db-1.example': 'db-1.example', '10.0.0.1': '10.0.0.1', '[::1]': '::1', '*': null };
  for (const [text, host] of Object.entries(hosts)) {
    const { settings } = judged({ http_listen: `${text}:8008` });
    assert.deepEqual(settings?.http, { host, port: 8008, tls: null, tokenFile: null });
  }
});

test('a wrong http_listen is refused with an example', () => {
  for (const text of ['8008', ':8008', 'on', 'a:0', 'a:65536', '::1:8008', 'http://a:8008', 'a:1,b:2'])
    assert.match(judged({ http_listen: text }).problems.join(), /http_listen.*10\.0\.0\.1:8008/, text);
});

test('relative paths start at the data directory, and a certificate needs its key', () => {
  const files = { http_listen: '*:1', http_cert_file: 'a.crt', http_token_file: '../token' };
  const http = judged({ ...files, http_key_file: '/etc/a.key' }).settings?.http;
  assert.deepEqual(
    [http?.tls, http?.tokenFile],
    [{ certFile: '/data/a.crt', keyFile: '/etc/a.key' }, '/token'],
  );
  assert.match(judged(files).problems.join(), /give both or none/);
});
