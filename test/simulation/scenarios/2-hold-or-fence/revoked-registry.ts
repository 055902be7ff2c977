/** A registry that is gone or cannot be read any more: with the WAL that comes to one server earlier than to another. */
import { holds } from '../../model/wal.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';

/** `revoke usage on schema pgkeeper`: whoever has replayed it shows no registry (DROP SCHEMA does the same). Gives the way back. */
export function revoke(stage: Stage, master: string): () => void {
  const { branch } = stage.server(master);
  const lsn = stage.server(master).append(60);
  stage.say('revoke usage on schema pgkeeper');
  let granted = false;
  for (const { server } of stage.cluster.hosts) {
    const row = Object.getOwnPropertyDescriptor(Object.getPrototypeOf(server), 'row')?.get;
    Object.defineProperty(server, 'row', {
      configurable: true,
      get() {
        const end = server.inRecovery ? server.recovery.replayed : server.end;
        return !granted && holds(server.branch, end, branch, lsn) ? null : row?.call(server);
      },
    });
  }
  return () => {
    granted = true;
  };
}

export const revokedRegistry: readonly Scenario[] = [
  {
    name: 'I13 the right to read the registry is revoked while a standby is away, and the master dies',
    why: 'a server whose registry cannot be read has data all the same: it is no lesser log',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    play(stage) {
      stage.cut('n3', ['n1', 'n2']);
      const grant = revoke(stage, 'n1');
      stage.run(200);
      stage.writeThrough('n1');
      stage.run(100);
      stage.powerOff('n1');
      stage.run(100);
      stage.heal('n3', ['n1', 'n2']);
      stage.run(30_000);
      grant();
    },
    without: {
      rule: 'a log whose registry is unknown is no lesser one, and its server follows nobody for certain',
      replacements: [
        ...one('core/history/ranking.js', 'if (theirs.registry === null ||', 'if (false ||'),
        ...one('core/election/election-round.js', 'if (obs?.registry == null)', 'if (obs === null)'),
      ],
      shows: /S2/,
    },
  },
  {
    name: 'I22 sync off: the right to read the registry is revoked on a master that was just cut off',
    why: 'its worker leaves it alone and its guard stands down, and the others know of nothing',
    setting: { nodes: 3, names: '' },
    play(stage) {
      stage.writeAll();
      stage.cut('n1', ['n2', 'n3']);
      const grant = revoke(stage, 'n1');
      stage.run(60_000);
      grant();
    },
    without: {
      rule: 'a master without a registry goes on under its lease until a majority is without one, too',
      replacements: one('core/roles/removal.js', 'mayLead && mayOthersElect(k)', 'false'),
      shows: /S1/,
    },
  },
  {
    name: 'I21 sync off: the right was revoked while a standby was away, which is back when the master is cut off',
    why: 'that the votes of the master were given up does not say that it takes no writes',
    setting: { nodes: 3, names: '' },
    play(stage) {
      stage.writeAll();
      stage.cut('n3', ['n1', 'n2']);
      const grant = revoke(stage, 'n1');
      stage.run(20_000);
      stage.cut('n1', 'n2');
      stage.heal('n3', ['n2']);
      stage.run(60_000);
      stage.heal('n1', ['n2', 'n3']);
      stage.run(5000);
      grant();
    },
    without: {
      rule: 'a server whose registry is unknown follows nobody for certain',
      replacements: [
        ...one('core/history/ranking.js', 'if (theirs.registry === null ||', 'if (false ||'),
        ...one('core/election/election-round.js', 'if (obs?.registry == null)', 'if (obs === null)'),
      ],
      shows: /S1/,
    },
  },
  {
    name: 'I26 the right to read the registry is revoked in a whole cluster and granted again',
    why: 'a master that is fenced for it leaves nobody who could grant it',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    play(stage) {
      const grant = revoke(stage, 'n1');
      for (let i = 0; i < 60; i++) {
        stage.run(500);
        stage.expect('n1 takes writes', stage.server('n1').writable);
        stage.writeThrough('n1');
      }
      stage.expectDecided('removed', 'n1');
      grant();
      stage.untilMaster('n1');
    },
  },
];
