/** `--from-patroni`: reads this member's configuration, and asks its Patroni about the cluster. It changes nothing. */
import { existsSync } from 'node:fs';
import { dirname, isAbsolute, join, resolve } from 'node:path';
import { ownerFor } from '../../host/machine/owner.js';
import { directoryToRead, isRunning } from '../../host/node/local-server.js';
import { lastValue } from '../../process/configuration-file.js';
import { resolveDataPath } from '../../process/data-directory.js';
import { removeEntry, replaceFile } from '../../process/files/durable.js';
import { type RunningLaunch, runningLaunches, unitLaunches } from '../../process/managers/host-launches.js';
import { otherManagers } from '../../process/managers/other-managers.js';
import {
  isSection,
  readPatroniConfig,
  type Section,
  sectionAt,
  textAt,
} from '../../process/managers/patroni-config.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { isSamePath } from '../../process/systemd/starting-units.js';
import { CommandFailure, exitCodes, refused, wrongUsage } from '../../terminal/exit-codes.js';
import { messageOf } from '../../text/error-text.js';
import { RestApi } from './rest-api.js';

export interface Member {
  readonly name: string;
  /** leader, standby_leader, sync_standby, quorum_standby or replica. */
  readonly role: string;
  readonly state: string;
  readonly host: string | undefined;
  readonly tags: Section;
  readonly hasScheduledRestart: boolean;
}

/** What only a running Patroni can tell. */
export interface ClusterFacts {
  /** The configuration in the DCS. */
  readonly dynamic: Section;
  /** The members whose Patroni runs. */
  readonly members: readonly Member[];
  readonly hasScheduledSwitchover: boolean;
}

export interface Inspection {
  readonly file: string;
  readonly local: Section;
  /** Relative paths of `local` start here. */
  readonly folder: string;
  readonly name: string;
  readonly dataDirectory: string;
  readonly api: RestApi;
  /** Null once this member has moved. */
  readonly cluster: ClusterFacts | null;
  /** Null if an earlier run has stopped it. */
  readonly process: RunningLaunch | null;
  /** The units of this Patroni that run or are enabled. */
  readonly units: readonly string[];
  /** The unit for the way back. Root never acts on it, because it may come from a file of the server's user. */
  readonly shownUnit: string | null;
}

/** `givenData` is the value of -D. */
export async function inspectPatroni(given: string, givenData: string | undefined): Promise<Inspection> {
  const file = resolve(given);
  const launch = [...runningLaunches(), ...unitLaunches()].find(
    ({ program, path }) => program === 'patroni' && path !== null && isSamePath(path, file),
  );
  const local = configIn(file, launch?.environment);
  const [name, data] = [textAt(local, 'name'), textAt(local, 'postgresql.data_dir')];
  if (name === undefined || data === undefined || textAt(local, 'restapi.listen') === undefined)
    throw wrongUsage(`--from-patroni: ${file} lacks name, restapi.listen or postgresql.data_dir`, [
      "Give the file or directory that this host's Patroni was started with.",
    ]);
  // Once an earlier run has ended Patroni, its working directory is only in the record.
  const places = [process.cwd(), dirname(file)].map((one) => resolve(one, data));
  const guessed =
    isAbsolute(data) || givenData === undefined ? places.find(isRunning) : resolveDataPath(givenData);
  const dataDirectory =
    launch === undefined ? (guessed ?? resolve(data)) : resolve(launch.workingDirectory, data);
  ownerFor(dataDirectory);
  if (!isRunning(dataDirectory))
    throw refused(`the server in ${dataDirectory} does not run`, [
      `Start it${isAbsolute(data) ? '' : ', or give its directory with -D'}, and run this again.`,
    ]);
  const { running, enabled } = await otherManagers(dataDirectory);
  const patroni = running.find(({ program }) => program === 'patroni') ?? null;
  if (patroni !== null && !isSamePath(patroni.path ?? file, file))
    throw wrongUsage(`the Patroni of this server runs with ${patroni.path}`, [
      'Give that to --from-patroni.',
    ]);
  const units = [
    patroni?.unit ?? [],
    ...enabled.filter(({ program }) => program === 'patroni').map(({ unit }) => unit),
  ].flat();
  const earlier = readRecord(dataDirectory, name);
  const folder = launch?.workingDirectory ?? earlier?.folder ?? dirname(file);
  const api = new RestApi(local, folder);
  const cluster = patroni === null ? (earlier?.cluster ?? null) : await askCluster(api);
  if (
    cluster === null &&
    lastValue(directoryToRead(dataDirectory).contents.entries, 'pg_keeper.node_name') !== name
  )
    throw refused(`no Patroni runs for the server in ${dataDirectory}`, [
      'Start Patroni, so that this command can read the cluster and pause the other members.',
    ]);
  const shownUnit = units[0] ?? earlier?.unit ?? null;
  return { file, local, folder, name, dataDirectory, api, cluster, process: patroni, units, shownUnit };
}

function configIn(file: string, environment: ReadonlyMap<string, string> | undefined): Section {
  const own = Object.entries(process.env).map(([name, value = '']) => [name, value] as const);
  try {
    return readPatroniConfig(file, environment ?? new Map(own));
  } catch (error) {
    throw wrongUsage(`--from-patroni: ${existsSync(file) ? messageOf(error) : `${file} does not exist`}`);
  }
}

async function askCluster(api: RestApi): Promise<ClusterFacts> {
  try {
    const cluster = await api.json('/cluster');
    const members = Array.isArray(cluster['members']) ? cluster['members'].filter(isSection) : [];
    return {
      dynamic: await api.json('/config'),
      members: members.map((member) => ({
        name: textAt(member, 'name') ?? '',
        role: textAt(member, 'role') ?? '',
        state: textAt(member, 'state') ?? '',
        host: textAt(member, 'host'),
        tags: sectionAt(member, 'tags'),
        hasScheduledRestart: 'scheduled_restart' in member,
      })),
      hasScheduledSwitchover: 'scheduled_switchover' in cluster,
    };
  } catch (error) {
    const { host, port } = api.address;
    throw new CommandFailure(
      exitCodes.cannotConnect,
      `Patroni at ${host}:${port} does not describe its cluster: ${messageOf(error)}`,
      ['Patroni and its DCS must work until the last member has moved. Try patronictl list.'],
    );
  }
}

/** Exists from just before Patroni is stopped until this member has moved, so that the command can be repeated. */
interface MoveRecord {
  /** A copy of the server takes the file along. */
  readonly name: string;
  readonly cluster: ClusterFacts;
  readonly unit: string | null;
  readonly folder: string;
}

const recordIn = (dataDirectory: string): string => join(dataDirectory, 'pgkeeper.patroni.json');

function readRecord(dataDirectory: string, name: string): MoveRecord | null {
  const record = JSON.parse(readFileOrEmpty(recordIn(dataDirectory)) || 'null') as MoveRecord | null;
  return record?.name === name ? record : null;
}

export function writeRecord({ dataDirectory, name, cluster, shownUnit: unit, folder }: Inspection): void {
  replaceFile(recordIn(dataDirectory), JSON.stringify({ name, cluster, unit, folder }));
}

export function removeRecord({ dataDirectory }: Inspection): void {
  removeEntry(recordIn(dataDirectory));
}
