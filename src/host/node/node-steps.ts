/** The steps that `init` and `join` share: install the units, bring the server up, and register the node. */

import type { Session } from '../../cluster/connection/session.js';
import { setReplicationHost } from '../../cluster/requests/replication-host.js';
import { addVoter, setZone } from '../../cluster/requests/zones.js';
import { pollUntil } from '../../poll-until.js';
import { asRootAsync } from '../../process/change-user.js';
import { reloadBySignal } from '../../process/reload.js';
import { CommandFailure, exitCodes } from '../../terminal/exit-codes.js';
import type { SettingValues, SetupOptions } from '../machine/options.js';
import type { ServerOwner } from '../machine/owner.js';
import type { Step } from '../machine/plan.js';
import { makeSocketFolder } from '../machine/server-settings.js';
import { installServices, startWorker } from '../units/services.js';
import { type LocalServer, restartServer, startServer } from './local-server.js';

export function installSteps({ services }: LocalServer): readonly Step[] {
  if (services === null) return [];
  const files = [...services.files.keys()];
  const switches = [
    ...(services.enablesServer ? [`enable ${services.server}`] : []),
    ...services.toDisable.map(({ name }) => `disable ${name}, which would start the same server`),
  ];
  const text = [`install ${files.join(' and ')}`, ...switches].join('; ');
  const lines = ['install these systemd files:', ...files, ...switches.map((one) => `and ${one}`)];
  return [{ text, lines, run: () => asRootAsync(() => installServices(services)), isPreparatory: true }];
}

export function workerSteps({ services }: LocalServer): readonly Step[] {
  return services === null ? [] : [{ text: `start ${services.worker}`, run: () => startWorker(services) }];
}

interface NewConfiguration {
  readonly owner: ServerOwner;
  readonly settings: SettingValues;
  /** Whether the server will be running when this step begins. */
  readonly runs: boolean;
  readonly restartFor: readonly string[];
  /** Runs between the stop and the start of a restart. */
  readonly whileStopped?: (() => Promise<void>) | undefined;
}

/** Puts the new configuration into force. */
export function configurationStep(
  server: LocalServer,
  { owner, settings, runs, restartFor, whileStopped }: NewConfiguration,
): Step {
  if (restartFor.length > 0)
    return {
      text: `restart the server, for ${restartFor.join(', ')}`,
      run: () => restartServer(server, whileStopped),
    };
  if (runs) return { text: 'reload the server', run: () => reloadBySignal(server.dataDirectory) };
  const run = (): Promise<void> => {
    makeSocketFolder(owner, settings);
    return startServer(server);
  };
  return { text: 'start the server', run };
}

/** `onMaster` runs its argument in a session on the master. */
export function replicationHostSteps(
  { name, replicationHost }: SetupOptions,
  onMaster: (work: (session: Session) => Promise<void>) => Promise<void>,
): readonly Step[] {
  if (replicationHost === undefined) return [];
  const run = (): Promise<void> =>
    onMaster(async (session) => void (await setReplicationHost(session, name, replicationHost)));
  return [{ text: `let standbys replicate from ${name} at ${replicationHost}`, run }];
}

/** If an earlier run has registered the node, only its zone may change. */
export async function register(
  { client }: Session,
  node: { readonly name: string; readonly zone?: string | undefined },
  conninfo: string,
): Promise<void> {
  const { name, zone } = node;
  const { rows } = await client.query('select from pgkeeper.node_info where name = $1', [name]);
  if (rows.length === 0) await addVoter(client, 'node', node, conninfo);
  else if (zone !== undefined) await setZone(client, name, zone);
}

/**
 * The worker starts before the first node is registered. It replaces its local session when it reads the registration,
 * and commands such as `set` see no worker meanwhile. It takes its server's vote in the new session.
 */
export async function untilWorkerIsReady(
  { services, timeoutMs }: LocalServer,
  name: string,
  onMaster: (work: (session: Session) => Promise<void>) => Promise<void>,
): Promise<void> {
  if (services === null) return;
  await onMaster(async ({ client }) => {
    const isReady = async (): Promise<boolean> =>
      (await client.query('select where pgkeeper.vote_holder() = $1', [name])).rows.length > 0;
    if ((await pollUntil({ timeoutMs, everyMs: 100 }, isReady)) === null)
      throw new CommandFailure(exitCodes.timeout, `${name} is registered, but its worker is not ready`, [
        `Read its log: journalctl -u ${services.worker}`,
      ]);
  });
}
