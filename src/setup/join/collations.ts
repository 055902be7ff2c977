/**
 * Refuses a host that may sort text differently from the master. Its queries would miss rows in the master's
 * indexes, and after a failover it would write duplicate keys.
 */
import type pg from 'pg';
import { formatFirstItems } from '../../cluster/diagnosis/moves/loss.js';
import { collationVersionsSql } from '../../cluster/polls/node-equipment.js';
import { serverMajorSql, since } from '../../core/formats/postgres-versions.js';
import type { Step } from '../../host/machine/plan.js';
import type { LocalServer } from '../../host/node/local-server.js';
import { readReplayProgress } from '../../host/standby/streaming.js';
import { pollUntil } from '../../poll-until.js';
import { withClient } from '../../postgres/client/connect.js';
import { CommandFailure, exitCodes, refused } from '../../terminal/exit-codes.js';
import { isSupervised } from '../../terminal/supervisor.js';
import { type JoinOptions, type JoinSource, onPresentMaster, withPassword } from './source.js';

export interface Joining {
  readonly source: JoinSource;
  readonly server: LocalServer;
  readonly conninfo: string;
}

/** By database. */
type Versions = Readonly<Record<string, string>>;

/**
 * A container joins unattended, also in the middle of an update of the image. A move from Patroni must not stop
 * halfway, and its standby could be promoted before.
 */
export function collationSteps(joining: Joining, options: JoinOptions): readonly Step[] {
  if (options.acceptOtherCollation === true || isSupervised() || 'fromPatroni' in options) return [];
  return [
    {
      text: "compare its collations with the master's",
      run: () => refuseOtherVersions(joining, options.name),
    },
  ];
}

async function refuseOtherVersions(joining: Joining, name: string): Promise<void> {
  const own = await readOwnVersions(joining, name);
  const ofMaster = await onPresentMaster(joining.source, ({ client }) => readVersions(client));
  const differing = Object.entries(ofMaster)
    .filter(([database, version]) => (own[database] ?? version) !== version)
    .map(([database, version]) => `"${database}" (${own[database]}, not ${version})`);
  if (differing.length > 0)
    throw refused(
      `${name} has another version of the collation library than the master, so its indexes on text may miss rows in these databases: ${formatFirstItems(differing)}`,
      [
        "Its server streams, but cannot be promoted. Stop it, and use a host with the master's operating system release.",
        'If you know that both versions sort alike, or will rebuild the indexes, repeat the command with --accept-other-collation. That needs no new copy.',
      ],
    );
}

async function readVersions(client: pg.Client): Promise<Versions> {
  const hasVersions = await client.query(
    `select where ${serverMajorSql} >= ${since.databaseCollationVersions}`,
  );
  return hasVersions.rows.length === 0
    ? {}
    : ((await client.query(collationVersionsSql)).rows[0].found ?? {});
}

const cannotConnectNow = '57P03';

/** A standby can stream before it accepts connections. The next steps explain a login that fails for another reason. */
async function readOwnVersions({ source, server, conninfo }: Joining, name: string): Promise<Versions> {
  const session = { applicationName: 'pgkeeper', connectTimeoutMs: 10_000 };
  const progress = (): string => readReplayProgress(server.dataDirectory);
  const versions = await pollUntil({ progress, timeoutMs: server.timeoutMs, everyMs: 100 }, () =>
    withClient(withPassword(conninfo, source.password), session, readVersions).catch(
      (error: { readonly code?: string }) => (error.code === cannotConnectNow ? null : {}),
    ),
  );
  if (versions !== null) return versions;
  throw new CommandFailure(exitCodes.timeout, `${name} streams, but accepts no connections`, [
    "Read its server's log.",
  ]);
}
