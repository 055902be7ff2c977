/** The units and drop-ins whose removal the workers report. */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { missingUnitFiles } from '../../../src/check/missing/unit-files.js';
import { ownershipFiles } from '../../../src/host/units/ownership-units.js';
import { plainDropIn, workerUnit } from '../../../src/host/units/unit-files.js';

const [server, worker] = ['postgresql-17.service', 'pgkeeper.service'];
const template = readFileSync(new URL('../../../../deploy/pgkeeper.service', import.meta.url), 'utf8');

/** What is missed on a host from `init`, after these files are removed. */
function missedWithout(context: TestContext, removed: RegExp): readonly string[] {
  const folder = mkdtempSync(join(tmpdir(), 'units-'));
  context.after(() => rmSync(folder, { recursive: true }));
  const dataDirectory = join(folder, 'data');
  const facts = { dataDirectory, user: 'postgres', program: ['/usr/bin/pgkeeper'] };
  const files = new Map([
    [server, `[Service]\nExecStart=postgres -D ${dataDirectory}\n`],
    [`${server}.d/pgkeeper.conf`, plainDropIn(facts)],
    [worker, workerUnit(template, { ...facts, configFile: '', binDirectory: '', gid: 26 }, server)],
    ...ownershipFiles({ ...facts, server, worker, writtenFolders: [], systemdVersion: 252 }),
  ]);
  for (const [name, text] of files) {
    mkdirSync(dirname(join(folder, name)), { recursive: true });
    if (!removed.test(name)) writeFileSync(join(folder, name), text);
  }
  const { gone, lacking } = missingUnitFiles(dataDirectory, worker, [folder]);
  return [...gone, ...lacking];
}

const cases: readonly (readonly [RegExp, readonly string[]])[] = [
  [/^$/, []],
  [/^pgkeeper\.service$/, [worker]],
  [/^postgresql-17\.service$/, [server]],
  [/pgkeeper\.conf/, [`fence-after-boot in ${server}`]],
  [/start\.socket/, ['pgkeeper-start.socket']],
  [/start@/, ['pgkeeper-start@.service']],
  [/handover/, ['pgkeeper-handover.service']],
  [/host\.conf/, [`${worker}.d/pgkeeper-host.conf`, `${server}.d/pgkeeper-host.conf`]],
  [/pgkeeper/, [worker]],
];
for (const [removed, missed] of cases)
  test(`without ${removed}`, (context) => assert.deepEqual(missedWithout(context, removed), missed));
