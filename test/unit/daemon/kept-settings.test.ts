/** The settings that a running worker keeps after their lines have disappeared. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { KeptSettings } from '../../../src/daemon/kept-settings.js';
import type { SettingName } from '../../../src/settings/settings.js';
import { mergeEntries, type SettingEntry } from '../../../src/settings/sources.js';

const line = (name: SettingName, text: string, file = 'postgresql.conf'): SettingEntry => ({
  name,
  text,
  source: { kind: 'server', path: `/data/${file}`, line: 1 },
});
const inForce = (kept: KeptSettings, name: SettingName, ...entries: SettingEntry[]) =>
  mergeEntries([kept.complete(entries)]).get(name)?.text;

test('auto_sync stays on without its line, until a line says something else', () => {
  const kept = new KeptSettings([line('auto_sync', 'on')]);
  assert.equal(inForce(kept, 'auto_sync'), 'on');
  assert.equal(inForce(kept, 'auto_sync', line('auto_sync', 'off', 'pgkeeper.set.conf')), 'off');
  assert.equal(inForce(kept, 'auto_sync'), 'on');
  assert.equal(inForce(kept, 'auto_sync', line('auto_sync', 'off')), 'off');
  assert.equal(inForce(kept, 'auto_sync'), undefined);
});

test('a value of pgkeeper set stays without its file, until it is reset or overridden', () => {
  const kept = new KeptSettings([]);
  kept.takeStored([{ name: 'pg_keeper.sync_mode', value: 'strict', setAt: '1' }]);
  assert.equal(inForce(kept, 'sync_mode', line('sync_mode', 'auto')), 'strict');
  assert.equal(inForce(kept, 'sync_mode', line('sync_mode', 'auto', 'postgresql.auto.conf')), 'auto');
  const later = [line('sync_mode', 'strict', 'pgkeeper.set.conf'), line('sync_mode', 'auto')];
  assert.equal(inForce(kept, 'sync_mode', ...later), 'auto');
  kept.takeStored([{ name: 'pg_keeper.sync_mode', value: null, setAt: '2' }]);
  assert.equal(inForce(kept, 'sync_mode'), 'auto');
});
