/** How worker_grace and hold_time reach the nodes. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { changeProblems } from '../../../src/settings/cluster/names.js';
import { neededByWorkers, sharedSettings } from '../../../src/setup/join/settings.js';

const name = 'pg_keeper.worker_grace';

test("even an adopted standby takes the master's value", () => {
  assert.deepEqual(neededByWorkers(sharedSettings([{ name, value: '60s', file: 'postgresql.conf' }])), {
    [name]: '60s',
  });
});

test("set takes both settings, and refuses the module's own", () => {
  assert.deepEqual(changeProblems({ [name]: '0', 'pg_keeper.hold_time': '30s' }), []);
  for (const own of ['pg_keeper.permit_state', 'pg_keeper.gate_permit'])
    assert.match(changeProblems({ [own]: '' }).join(), /belongs to the commit gate/);
});
