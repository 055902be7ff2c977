/** A member of R that streams, but stays far behind. */

import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';

const file = 'core/replication/lagging-members.js';
const megabyte = 1024 * 1024;

/** n1 writes 20 MB a second. The standby flushes 1 MB a second, and catches up at the end. */
function loadWithSlow(stage: Stage, standby: string, seconds: number): void {
  const { receiver } = stage.server(standby).recovery;
  if (receiver === null) throw new Error(`${standby} has no WAL receiver`);
  const master = stage.server('n1');
  const deliver = receiver.message.bind(receiver);
  let limit = master.end;
  receiver.message = (branch, lsn) => deliver(branch, Math.min(lsn, limit));
  for (let second = 0; second < seconds; second++) {
    limit += megabyte;
    master.append(20 * megabyte);
    stage.run(1000);
  }
  Reflect.deleteProperty(receiver, 'message');
  master.append(100);
}

const membersOf = (stage: Stage) => stage.row('n1').syncMembers.join();

export const laggingMembers: readonly Scenario[] = [
  {
    name: 'I10 a member that stays far behind leaves R, and returns when it has caught up',
    why: 'its flush position moves, so it never counts as lost, and with FIRST 1 every commit waits for it',
    setting: { nodes: 3, names: 'FIRST 1 (n2, n3)' },
    script(stage) {
      loadWithSlow(stage, 'n2', 25);
      stage.expect('R is n3', membersOf(stage) === 'n3');
      stage.until('n2 is back', () => membersOf(stage) === 'n2,n3', 25_000);
    },
    without: {
      rule: 'a lagging member leaves R',
      replacements: one(file, 'm.lagging.size === 0', 'true'),
      shows: /R is n3/,
    },
  },
  {
    name: 'I10 a standby that catches up only for moments does not go in and out of R',
    why: 'commits are held each time that it leaves',
    setting: { nodes: 3, names: 'ANY 1 (n2, n3)' },
    script(stage) {
      for (let round = 0; round < 4; round++) {
        loadWithSlow(stage, 'n2', 20);
        stage.run(8000);
      }
      stage.expect('R has changed once', stage.decisions('sync-changed').length === 1);
    },
    without: {
      rule: 'a standby keeps up for T before it returns',
      replacements: one(
        file,
        'forMs >= failoverTimeMs(k.settings)',
        '(lagging.isBehind && isContradicted) || forMs >= failoverTimeMs(k.settings)',
      ),
      shows: /R has changed once/,
    },
  },
  {
    name: 'I10 a member that is far behind stays in R if no other can take its place',
    why: 'k would have to be lowered',
    setting: { nodes: 3, names: 'ANY 2 (n2, n3)' },
    script(stage) {
      loadWithSlow(stage, 'n2', 40);
      stage.expectDecided('standby-behind');
      stage.expectNotDecided('sync-change');
    },
    without: {
      rule: 'a lagging member leaves only if k others remain',
      replacements: [
        ...one(file, 'others.length < desired.needed', 'false'),
        ...one(file, '!canTakeOver || ', ''),
      ],
      shows: /decided sync-change/,
    },
  },
];
