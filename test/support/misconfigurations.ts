/**
 * Ordinary misconfigurations that leave the master working. They come from the reports of other tools, and not from
 * pgkeeper's checks, so that they can find what those leave out.
 */
import type { Misconfigurator } from './misconfigurator.js';

export interface Misconfiguration {
  readonly name: string;
  /** A thread on GitHub that shows this fault, a close relative, or the setting. */
  readonly report: string;
  /** By default, a fault of a server is applied to both standbys. */
  readonly onOneStandby?: true;
  readonly apply: (on: Misconfigurator) => unknown;
}

const replicationRules = /^host\w*\s+replication\s.*$/gm;

export const control: Misconfiguration = { name: 'healthy', report: 'control', apply: () => undefined };

export const misconfigurations: readonly Misconfiguration[] = [
  // Rules
  {
    name: 'hba-replication',
    report: 'patroni/patroni#894',
    apply: (on) => on.editRules(replicationRules, ''),
  },
  {
    name: 'hba-application',
    report: 'CrunchyData/postgres-operator#1637',
    apply: (on) => on.editRules(/^host\w*\s+(shop|all\s+all)\s.*$/gm, ''),
  },
  {
    name: 'hba-order',
    report: 'hapostgres/pg_auto_failover#269',
    apply: (on) => on.editRules(/^host all postgres .*$/m, '$&\nhostssl all all all cert'),
  },
  {
    name: 'hba-host-name',
    report: 'hapostgres/pg_auto_failover#6',
    apply: (on) => on.editRules(/127\.0\.0\.\d+\/\d+/g, 'db.invalid'),
  },
  {
    name: 'hba-replication-one',
    report: 'patroni/patroni#894',
    onOneStandby: true,
    apply: (on) => on.editRules(replicationRules, ''),
  },

  // Passwords. All nodes share one password file.
  {
    name: 'password-changed',
    report: 'patroni/patroni#148',
    apply: (on) =>
      on.sql(`alter role pgkeeper password 'rotated'`, `alter role pgkeeper password '${on.password}'`),
  },
  {
    name: 'passfile-no-replication',
    report: 'EnterpriseDB/repmgr#421',
    apply: (on) => on.edit(on.passfile, /:\*:pgkeeper:/g, ':postgres:pgkeeper:'),
  },
  {
    name: 'passfile-mode',
    report: 'pglombardo/PasswordPusher#719',
    apply: (on) => on.chmod(on.passfile, 0o644),
  },
  {
    name: 'passfile-stale-one',
    report: 'patroni/patroni#1489',
    onOneStandby: true,
    apply: (on) => on.edit(on.passfile, /^/, `*:${on.servers[0]?.port}:*:pgkeeper:stale\n`),
  },

  // Certificates
  {
    name: 'certificate-expired',
    report: 'cloudnative-pg/cloudnative-pg#3705',
    apply: (on) => on.useCertificate('expired.crt', 'server.key'),
  },
  {
    name: 'certificate-other-host',
    report: 'hapostgres/pg_auto_failover#773',
    apply: (on) => on.useCertificate('named.crt', 'named.key'),
  },
  {
    name: 'key-unreadable',
    report: 'zalando/spilo#479',
    apply: (on) => on.useCertificate('server.crt', 'unreadable.key'),
  },

  // Files
  {
    name: 'auto-conf-read-only',
    report: 'cloudnative-pg/cloudnative-pg#9636',
    apply: (on) => on.chmodInData('postgresql.auto.conf', 0o400),
  },
  {
    name: 'auto-conf-read-only-one',
    report: 'cloudnative-pg/cloudnative-pg#9636',
    onOneStandby: true,
    apply: (on) => on.chmodInData('postgresql.auto.conf', 0o400),
  },
  {
    name: 'state-unwritable',
    report: 'hapostgres/pg_auto_failover#840',
    apply: (on) => on.chmodInData('.', 0o500),
  },
  {
    name: 'wal-read-only',
    report: 'hapostgres/pg_auto_failover#341',
    apply: (on) => on.chmodInData('pg_wal', 0o500),
  },

  // Limits
  {
    name: 'connections-full',
    report: 'hapostgres/pg_auto_failover#450',
    apply: (on) => on.exhaust({ user: 'reports' }),
  },
  {
    name: 'wal-senders-full',
    report: 'sorintlab/stolon#351',
    apply: (on) => on.exhaust({ user: 'postgres', replication: 'true' }),
  },

  // Rights
  {
    name: 'no-replication-right',
    report: 'bitnami/bitnami-docker-postgresql#118',
    apply: (on) => on.sql('alter role pgkeeper noreplication', 'alter role pgkeeper replication'),
  },
  {
    name: 'no-connect-right',
    report: 'autobase-tech/autobase#152',
    apply: (on) => on.revoke('connect on database postgres', 'public, pgkeeper'),
  },
  {
    name: 'no-function-right',
    report: 'hapostgres/pg_auto_failover#94',
    apply: (on) => on.revoke('execute on function pg_promote', 'pgkeeper'),
  },

  // Settings
  {
    name: 'apply-delay',
    report: 'patroni/patroni#2551',
    apply: (on) => on.set('recovery_min_apply_delay', '1h'),
  },
  { name: 'replay-paused', report: 'patroni/patroni#2569', apply: (on) => on.pauseReplay() },
  {
    name: 'read-only-default',
    report: 'hapostgres/pg_auto_failover#970',
    apply: (on) => on.set('default_transaction_read_only', 'on'),
  },
  {
    name: 'sync-names-stale',
    report: 'EnterpriseDB/repmgr#276',
    apply: (on) => on.set('synchronous_standby_names', 'retired'),
  },
  {
    name: 'statement-timeout',
    report: 'patroni/patroni#1155',
    apply: (on) => on.set('statement_timeout', '100ms'),
  },
  {
    name: 'restore-command-slow',
    report: 'patroni/patroni#3459',
    apply: (on) => on.set('restore_command', 'sleep 180; false'),
  },
  {
    name: 'timeline-current',
    report: 'CrunchyData/crunchy-containers#225',
    apply: (on) => on.restartWith('recovery_target_timeline', 'current'),
  },
];
