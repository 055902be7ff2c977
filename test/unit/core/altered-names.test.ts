/**
 * Whether a master treats a changed synchronous_standby_names as the operator's edit while it is weakening
 * the synchronous set (I10).
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { newMaster } from '../../../src/core/election/new-master.js';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { ownLink } from '../../../src/core/links/links.js';
import { newTurn } from '../../../src/core/links/turn.js';
import type { SyncChange } from '../../../src/core/model/master-state.js';
import { newKeeper } from '../../../src/core/model/new-keeper.js';
import { holdNames } from '../../../src/core/model/types.js';
import { holdAgain } from '../../../src/core/replication/altered-names.js';
import { poll, rowOf, settingsOfN1 } from '../../support/core-state.js';

const desiredSync = 'ANY 1 (n2)';

/** How the master reacts to an empty setting in this phase of the change to "degraded". */
function seesEmptyNamesIn(phase: SyncChange['phase']) {
  const k = newKeeper(settingsOfN1, 0);
  const registry = { ...rowOf(5, 'n1'), syncWish: desiredSync, syncMembers: ['n2'], syncWished: 1 };
  const received = parseLsn('0/9');
  k.registry = registry;
  ownLink(k).session = 'open';
  const master = newMaster(k, null, undefined);
  master.establishedVersion = registry.version - 1;
  master.desiredSyncText = master.appliedNames = k.safeNames = desiredSync;
  master.change = {
    target: { desiredSync, members: ['n2'], needed: 0, wished: 1 },
    path: 'registry-first',
    phase,
    since: k.now,
    lsn: received,
    flushedAt: null,
    sent: false,
    unproven: '',
  };
  const turn = newTurn();
  holdAgain(k, turn, master, poll({ inRecovery: false, received, registry, names: '' }), registry);
  const commands = turn.effects.flatMap((effect) => (effect.kind === 'command' ? [effect.command] : []));
  return { desiredSync: master.desiredSyncText, commands };
}

test('before the cluster state is established, an empty setting is the operator’s and triggers the commit hold', () => {
  assert.deepEqual(seesEmptyNamesIn('establish'), {
    desiredSync: '',
    commands: [{ kind: 'set-names', names: holdNames }],
  });
});

test('afterwards an empty setting is the master’s own change, and the desired configuration stays', () => {
  assert.deepEqual(seesEmptyNamesIn('apply'), { desiredSync, commands: [] });
});
