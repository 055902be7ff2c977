/** The commit gate in shared_preload_libraries, in the settings, and in `status` and `check`. */

import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { statusLines } from '../../../src/cli/commands/status/status.js';
import { gateFindings } from '../../../src/cluster/diagnosis/subjects/gate.js';
import type { GateState } from '../../../src/core/model/types.js';
import { statusOf } from '../../../src/diagnosis/status.js';
import { missingDblink, refuseMissingDblink } from '../../../src/host/machine/contrib.js';
import { gateBuildCommands } from '../../../src/host/node/gate-build.js';
import { planGate, removeGateFromFiles } from '../../../src/host/node/gate-setting.js';
import { readConfigurationFile } from '../../../src/process/configuration-file.js';
import { dropMissingGate, settingsInFiles } from '../../../src/process/gate-library.js';
import { changeProblems } from '../../../src/settings/cluster/names.js';
import { setFileName } from '../../../src/settings/cluster/set-file.js';
import { entriesOfFile } from '../../../src/settings/sources.js';
import { clusterOf } from '../../support/cluster-polls.js';
import { scratchFolder } from '../../support/packaging.js';

const name = 'shared_preload_libraries';
const gateCode = 'pg_keeper.gate_order';

const folder = scratchFolder();

/** `library` is the content of pg_keeper.so. */
function hostWith(library: string | null) {
  const dataDirectory = mkdtempSync(join(folder, 'host-'));
  mkdirSync(join(dataDirectory, 'lib'));
  writeFileSync(join(dataDirectory, 'lib/plpgsql.so'), '');
  if (library !== null) writeFileSync(join(dataDirectory, 'lib/pg_keeper.so'), library);
  return {
    dataDirectory,
    binDirectory: join(dataDirectory, 'bin'),
    file: join(dataDirectory, 'postgresql.conf'),
  };
}

test('init and join add the module only where it is installed, and keep the other libraries', () => {
  const planned = (library: string | null, ...lists: readonly string[]) =>
    planGate(
      hostWith(library),
      lists.map((value) => ({ name, value, path: 'postgresql.conf' })),
      {},
    ).settings[name];
  assert.equal(planned(gateCode), 'pg_keeper');
  assert.equal(planned(gateCode, 'a, "b c"'), 'a, "b c", pg_keeper');
  assert.equal(planned(gateCode, '$libdir/pg_keeper'), undefined);
  assert.equal(planned(null, 'a'), undefined);
  assert.equal(planned(null, 'pg_keeper,"b,c"'), '"b,c"');
  assert.equal(planned(null, 'pg_keeper', 'a'), 'a', 'the older list of a block is replaced');
  assert.equal(planned('the library of pg_keeper 1.0'), undefined);
});

test('only a module of this release that the next start loads serves pools', () => {
  const current = `${gateCode} pg_keeper.pool_version`;
  const forPools = (library: string | null, value: string, path = 'postgresql.conf') =>
    planGate(hostWith(library), [{ name, value, path }], {}).forPools;
  assert.equal(forPools(current, 'a'), 'loads');
  assert.equal(forPools(current, 'a', setFileName), 'unnamed');
  assert.equal(forPools(gateCode, 'pg_keeper'), 'not-installed');
  assert.equal(forPools(null, 'pg_keeper'), 'not-installed');
  assert.equal(forPools(null, '/opt/pg_keeper'), 'loads');
});

test('a host without the module gets the commands that build and load it', () => {
  assert.deepEqual(planGate(hostWith(gateCode), [], {}).advice, []);
  assert.match(
    planGate(hostWith(null), [], { [name]: 'a' }).advice.join(),
    /install-lib.*pgkeeper set 'shared_preload_libraries=a, pg_keeper'/s,
  );
  assert.match(gateBuildCommands('/usr/pgsql-17/bin')[0] ?? '', /^dnf install .* postgresql17-devel$/);
  assert.match(
    gateBuildCommands('/usr/lib/postgresql/16/bin')[0] ?? '',
    /^apt-get .* postgresql-server-dev-16$/,
  );
});

test('a host without dblink is refused, with the name of the package', () => {
  const { dataDirectory, binDirectory } = hostWith(null);
  assert.throws(() => refuseMissingDblink(binDirectory), /dblink is not available/);
  writeFileSync(join(dataDirectory, 'lib/dblink.so'), '');
  refuseMissingDblink(binDirectory);
  assert.match(missingDblink('/usr/pgsql-17/bin').hints.join(), /dnf install postgresql17-contrib$/);
  assert.match(missingDblink('/usr/bin').hints.join(), /dnf install postgresql-contrib$/);
});

test('a list from pgkeeper set is left alone, with a note', () => {
  const plan = planGate(hostWith(gateCode), [{ name, value: 'a', path: `/data/${setFileName}` }], {});
  assert.deepEqual(plan.settings, {});
  assert.match(plan.notes.join(), /comes from pgkeeper set/);
});

test('a copy loses the module only on a host that lacks it', () => {
  for (const [library, expected] of [
    [null, 'a'],
    [gateCode, 'pg_keeper, a'],
  ] as const) {
    const { dataDirectory, binDirectory, file } = hostWith(library);
    writeFileSync(file, `${name} = 'pg_keeper, a'\n`);
    dropMissingGate(dataDirectory, binDirectory, settingsInFiles(dataDirectory, file));
    assert.equal(settingsInFiles(dataDirectory, file)(name), expected);
  }
});

test("uninstall removes the module, and gives the list back to the operator's line", () => {
  const after = (...lists: readonly string[]): string => {
    const { file } = hostWith(null);
    writeFileSync(file, lists.map((list) => `${name} = '${list}'\n`).join(''));
    removeGateFromFiles(readConfigurationFile(file).entries);
    return readFileSync(file, 'utf8').replaceAll(`${name} = `, '');
  };
  assert.equal(after('pg_keeper'), '');
  assert.equal(after('a,b', 'a,b, pg_keeper'), "'a,b'\n");
  assert.equal(after('a', 'pg_keeper'), "'a'\n''\n");
  assert.equal(after('pg_keeper, a', 'pg_keeper, b'), "'a'\n'b'\n");
});

test('pg_keeper.gate is a setting of the server, and its other parameters cannot be set', () => {
  const line = { name: 'pg_keeper.gate', value: 'off', path: 'f', line: 1 };
  assert.deepEqual(entriesOfFile([line], 'server'), { entries: [], unknown: [] });
  assert.match(entriesOfFile([line], 'file').unknown.join(), /only the server reads/);
  assert.deepEqual(changeProblems({ 'pg_keeper.gate': 'off' }), []);
  assert.match(changeProblems({ 'pg_keeper.gate': 'shut' }).join(), /on or off/);
  for (const part of ['order', 'state', 'run', 'clock', 'version'])
    assert.match(changeProblems({ [`pg_keeper.gate_${part}`]: '1' }).join(), /cannot be set/);
});

test('status and check show the gates', () => {
  const node = (state?: GateState) => ({ observation: { gate: state && { state, run: '1' } } });
  const cluster = (n1?: GateState, n2?: GateState, n3?: GateState) =>
    clusterOf({ n1: node(n1), n2: node(n2), n3: node(n3) });
  const found = (...states: readonly GateState[]): string =>
    gateFindings(cluster(...states))
      .map(({ level, text }) => `${level}: ${text}`)
      .join('\n');
  assert.match(found(), /^warning: without the commit gate[^\n]*$/);
  assert.match(found('open', 'closed', 'closed'), /^ok: [^\n]*$/);
  assert.match(found('closed', 'closed', 'closed'), /^problem: the commit gate of n1 is closed[^\n]*$/);
  assert.match(found('open', 'off', 'unarmed'), /^warning: .* n2 is off.*\nwarning: .* n3 is not armed/);
  assert.match(found('open', 'closed'), /^warning: .* on n1, n2, but not on n3/);
  const status = statusOf(cluster('open', 'closed'));
  assert.deepEqual(
    status.nodes.map(({ gate }) => gate),
    ['open', 'closed', null],
  );
  assert.deepEqual(status.warnings, []);
  assert.ok(statusLines(status, 100).includes('commit gate: open'));
});

test('check warns where only the kill prevents two masters', () => {
  const gated = { observation: { gate: { state: 'open', run: '1' } } } as const;
  for (const sync of [{ syncWished: 0, syncNeeded: 0 }, { syncNeeded: 0 }]) {
    const [found] = gateFindings(clusterOf({}, sync));
    assert.deepEqual([found?.level, found?.shownBy], ['warning', ['check']]);
    assert.match(found?.text ?? '', /overloaded .* beside its successor/);
    assert.equal(gateFindings(clusterOf({ n1: gated, n2: gated, n3: gated }, sync))[0]?.level, 'ok');
  }
});

test('check warns of the known faults of an older gate', () => {
  const found = (gateVersion: number): string => {
    const observation = { gate: { state: 'open', run: '1' } } as const;
    const n2 = { observation, poll: { gateVersion } };
    return gateFindings(clusterOf({ n1: { observation }, n2, n3: { observation } }))
      .map(({ level, text, fix }) => `${level}: ${text}; ${fix}`)
      .join('\n');
  };
  for (const version of [1, 6])
    assert.match(
      found(version),
      /^warning: n2 .* older release, so a standby can count twice.*pgkeeper restart n2$/,
    );
  assert.match(found(7), /^ok: /);
});
