/** How the messages of a trial start are read. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { trialFault } from '../../../src/settings/cluster/start-fault.js';
import { warningsAbout } from '../../../src/settings/cluster/test-start.js';

test('a warning is reported whole, also if only its hint names the setting', () => {
  const output = [
    'LOG:  too many background workers',
    'DETAIL:  Up to 0 background workers can be registered with the current settings.',
    'HINT:  Consider increasing the configuration parameter "max_worker_processes".',
    'FATAL:  could not access file "pgkeeper_end_of_trial": No such file or directory',
  ].join('\n');
  const [warning = '', ...others] = warningsAbout(['max_worker_processes'], output);
  assert.match(warning, /^too many background workers; Up to 0 .*"max_worker_processes"\.$/);
  assert.deepEqual(others, []);
  assert.deepEqual(warningsAbout(['work_mem'], output), []);
});

test("an error is certain only if the server's unit cannot change it", () => {
  const context = { hasCommand: true, hasServersGroups: false, hasPassphrase: true };
  for (const error of [
    'an error of a future version',
    'could not load private key file "k": Permission denied',
    'could not load private key file "k": unsupported',
    'could not access file "module": No such file or directory',
  ])
    assert.equal(trialFault(error, context).kind, 'possible', error);
  assert.equal(trialFault('postgres did not finish its check in 20 s', context).kind, 'unverified');
});
