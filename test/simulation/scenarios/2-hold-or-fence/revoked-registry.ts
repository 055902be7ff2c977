/**
 * The registry is dropped or becomes unreadable. The WAL with that change reaches one server before another
 * (I13, I21, I22, I26).
 */
import { holds } from '../../model/wal.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';

/**
 * Runs `revoke usage on schema pgkeeper`. A server that has replayed it shows no registry, as after DROP
 * SCHEMA. The returned function grants it again.
 */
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
    name: 'I13 the privilege to read the registry is revoked while a standby is away, and the master dies',
    why: 'a server with an unreadable registry still has data, so its log must not count as shorter',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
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
      rule: 'a log with an unknown registry does not count as shorter, nor its server as re-pointed',
      replacements: [
        ...one('core/history/ranking.js', 'if (theirs.registry === null ||', 'if (false ||'),
        ...one(
          'core/election/election-round.js',
          'if (observation?.registry == null)',
          'if (observation === null)',
        ),
      ],
      shows: /S2/,
    },
  },
  {
    name: 'I22 sync off: the privilege to read the registry is revoked on a master that was just cut off',
    why: 'its worker would leave it alone and its guard would stand down, while the other nodes know nothing of that',
    setting: { nodes: 3, names: '' },
    script(stage) {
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
    name: 'I21 sync off: the privilege to read the registry is revoked while a standby is away, which returns when the master is cut off',
    why: 'a master that has released its votes may still accept writes',
    setting: { nodes: 3, names: '' },
    script(stage) {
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
      rule: 'a server with an unknown registry does not count as re-pointed',
      replacements: [
        ...one('core/history/ranking.js', 'if (theirs.registry === null ||', 'if (false ||'),
        ...one(
          'core/election/election-round.js',
          'if (observation?.registry == null)',
          'if (observation === null)',
        ),
      ],
      shows: /S1/,
    },
  },
  {
    name: 'I26 the privilege to read the registry is revoked in the whole cluster and granted again',
    why: 'fencing the master would leave no server on which to grant it',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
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
