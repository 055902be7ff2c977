/**
 * What the master's worker does for a major upgrade while clients still write. It creates the new cluster, tells
 * the other workers, and pauses the cluster.
 */

import { randomBytes } from 'node:crypto';
import type pg from 'pg';
import type { Session } from '../../cluster/connection/session.js';
import { upgradeObstacles } from '../../cluster/diagnosis/moves/upgrade.js';
import type { ClusterPoll } from '../../cluster/polls/cluster-poll.js';
import { answerWithinMs } from '../../cluster/requests/node-sessions.js';
import { pauseCluster } from '../../cluster/requests/pause.js';
import { pollSettled } from '../../cluster/requests/settled-poll.js';
import { replicationConninfo } from '../../core/detection/replication-host.js';
import { serverMajorSql } from '../../core/formats/postgres-versions.js';
import { pauseOf } from '../../core/model/plan.js';
import { replicasOf } from '../../core/model/replicas.js';
import type { Registry } from '../../core/model/types.js';
import { pollUntil } from '../../poll-until.js';
import { withClient } from '../../postgres/client/connect.js';
import { queryRows, readServerFile } from '../../postgres/registry/cluster-settings.js';
import { readUpgrade, type UpgradePlan } from '../../postgres/registry/upgrade.js';
import { sendRequest } from '../../postgres/reports/restart-request.js';
import { checkpointNow } from '../../process/clean-stop.js';
import { readControlFile } from '../../process/control-file.js';
import {
  type Journal,
  journalName,
  type Member,
  parseJournal,
  type Upgrade,
  writeJournal,
} from '../../process/upgrade-journal.js';
import type { Settings } from '../../settings/settings.js';
import { parseList } from '../../text/setting-values.js';
import { newIn, spareFolderOf } from '../host/folders.js';
import { type ClusterFormat, createNewCluster, formatSql } from '../host/private-server.js';
import { upgradeSession } from './outcome.js';
import { valueInAutoConf } from './switch-configuration.js';

const pauseTimeoutMs = 30_000;
const checkpointTimeoutMs = 3_600_000;

interface ServerFacts {
  readonly major: number;
  readonly database: string;
  readonly addresses: string;
  readonly sockets: string;
  readonly port: number;
}

const factsSql = `select ${serverMajorSql} as major, current_database() as database,
  current_setting('listen_addresses') as addresses, current_setting('unix_socket_directories') as sockets, current_setting('port')::int as port`;

/** Leaves the journal in the phase `upgrading`. If it throws, the caller aborts the upgrade. */
export function announce(id: string, { ownConninfo, nodeName, dataDirectory }: Settings): Promise<void> {
  const data = dataDirectory ?? '';
  return withClient(ownConninfo, upgradeSession, async (client) => {
    const session = { client, conninfo: ownConninfo };
    const plan = await planOf(client, id);
    const [format] = (await queryRows(client, formatSql)) as [ClusterFormat];
    const [facts] = (await queryRows(client, factsSql)) as [ServerFacts];
    const workspace = { dataDirectory: data, folder: spareFolderOf(data), newBin: plan.newBin, ...format };
    const toMajor = await createNewCluster(workspace, format);
    const { registry } = await fitCluster(session, nodeName);
    const upgrade: Upgrade = {
      id,
      plan,
      key: randomBytes(32).toString('hex'),
      master: nodeName,
      members: membersOf(registry),
      epoch: registry.epoch,
      database: facts.database,
      superuser: format.superuser,
      fromMajor: facts.major,
      toMajor,
      oldIdentifier: registry.systemIdentifier,
      newIdentifier: readControlFile(newIn(workspace.folder)).systemIdentifier,
    };
    const listOf = (text: string): readonly string[] => parseList(text).filter((one) => one !== '');
    const listening = {
      addresses: listOf(facts.addresses),
      sockets: listOf(facts.sockets),
      port: facts.port,
    };
    const journal = await writeJournal(data, { node: nodeName, upgrade, phase: 'announced', listening });
    await Promise.all(
      upgrade.members.filter(({ name }) => name !== nodeName).map((member) => invite(member, id)),
    );
    // The shutdown then has little to write. This also refuses a backlog of the archiver, for which it would wait.
    await checkpointNow(ownConninfo, checkpointTimeoutMs);
    const paused = await pause(session, journal, data);
    const standbyNames = valueInAutoConf(data, 'synchronous_standby_names') ?? null;
    await writeJournal(data, { ...paused, phase: 'upgrading', standbyNames });
  });
}

async function planOf(client: pg.Client, id: string): Promise<UpgradePlan> {
  const row = await readUpgrade(client);
  if (row?.id !== id) throw new Error('another pgkeeper upgrade has replaced this one');
  if (row.plan.isConfirmed !== true) throw new Error('nobody has confirmed it');
  return row.plan;
}

async function fitCluster(session: Session, master: string): Promise<ClusterPoll> {
  const cluster = await pollSettled(session);
  if (cluster === null) throw new Error('no node is registered');
  const [obstacle] = upgradeObstacles(cluster, master);
  if (obstacle !== undefined) throw new Error(obstacle);
  return cluster;
}

function membersOf(registry: Registry): readonly Member[] {
  const nodes = registry.nodes.filter(({ kind }) => kind === 'node');
  return [
    ...nodes.map((node) => ({
      name: node.name,
      conninfo: node.conninfo,
      source: replicationConninfo(node),
      isReplica: false,
    })),
    ...replicasOf(registry).map(({ name, conninfo }) => ({
      name,
      conninfo,
      source: conninfo,
      isReplica: true,
    })),
  ];
}

/** Resolves when that worker has stored the upgrade. A replica that does not answer is left behind. */
function invite({ name, conninfo, isReplica }: Member, id: string): Promise<void> {
  return withClient(conninfo, upgradeSession, async (client) => {
    await sendRequest(client, { kind: 'upgrade-join', token: id });
    const hasJoined = await pollUntil({ everyMs: 100, timeoutMs: answerWithinMs }, async () => {
      const journal = parseJournal(await readServerFile(client, journalName));
      return journal?.node === name && journal.upgrade.id === id;
    });
    if (!hasJoined) throw new Error('its worker does not answer');
  }).catch((error: Error) => {
    if (!isReplica) throw new Error(`${name} cannot take part: ${error.message}`);
  });
}

/** Without a pause, the guard would kill the master when its worker leaves, and a standby would take over. */
async function pause(session: Session, journal: Journal, dataDirectory: string): Promise<Journal> {
  const { node, upgrade } = journal;
  await planOf(session.client, upgrade.id);
  const endsPause = pauseOf((await fitCluster(session, node)).registry) !== 'on';
  const paused = await writeJournal(dataDirectory, { ...journal, endsPause });
  if (!(await pauseCluster(session, pauseTimeoutMs)).confirmed)
    throw new Error('the pause has not come into force');
  const { registry } = await fitCluster(session, node);
  if (
    registry.epoch !== upgrade.epoch ||
    JSON.stringify(membersOf(registry)) !== JSON.stringify(upgrade.members)
  )
    throw new Error('the nodes have changed since the upgrade began');
  return paused;
}
