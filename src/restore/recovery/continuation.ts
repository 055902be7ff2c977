/** The steps by which a restored node takes the old cluster's place, and gets its pool. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { ClusterChanges } from '../../backup/setup/cluster-changes.js';
import { readHostConfig, wholeText } from '../../backup/setup/config-file.js';
import { optionsOf } from '../../backup/setup/config-text.js';
import { reuseFlag } from '../../backup/setup/decision.js';
import { PgBackRest } from '../../backup/setup/pgbackrest.js';
import { prepareSetup } from '../../backup/setup/preparation.js';
import { clusterSteps, hostSteps } from '../../backup/setup/steps.js';
import type { Session } from '../../cluster/connection/session.js';
import { memoryFileOf, writeMemoryFile } from '../../host/machine/memory-file.js';
import { makeDataDirectory } from '../../host/machine/new-server.js';
import type { Step } from '../../host/machine/plan.js';
import { withSuperuser } from '../../host/machine/superuser.js';
import { directoryAt, isRunning } from '../../host/node/local-server.js';
import { generatePassword } from '../../postgres/client/new-password.js';
import { queryRows, storeChanges } from '../../postgres/registry/cluster-settings.js';
import { installPoolLogin, readPoolPassword } from '../../postgres/upkeep/pool-login.js';
import { asRootAsync, withRightsOf } from '../../process/change-user.js';
import { changeConfiguration } from '../../process/configuration-change.js';
import { readIdentity } from '../../process/control-file.js';
import { settingsOfServer } from '../../process/start-configuration.js';
import { type PoolPlan, planNodePool } from '../../proxy/config/node-pool.js';
import { formatSizes } from '../../settings/memory-sizes.js';
import { sizesFor } from '../../setup/init/memory.js';
import { refused } from '../../terminal/exit-codes.js';
import { printStderr } from '../../terminal/output.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { readBackupNodes } from './backup-nodes.js';
import { reachesOutside } from './isolation.js';
import { earlierAsidesOf } from './leftovers.js';
import { clusterOfData, listenerSetting, type OldCluster, refuseOldNodes } from './old-nodes.js';
import type { BackupOptions, PreparedRestore } from './preparation.js';
import type { Restored } from './restore.js';
import { type Returning, returningSettings } from './returning-settings.js';

export class Continuation {
  readonly #ready: PreparedRestore;
  readonly #options: BackupOptions;
  readonly #restored: () => Restored;
  readonly #continues: boolean;
  #returning: Returning | null = null;
  #pool: PoolPlan | null;

  constructor(ready: PreparedRestore, options: BackupOptions, restored: () => Restored) {
    this.#ready = ready;
    this.#options = options;
    this.#restored = restored;
    this.#continues = options.reuseRepository === true;
    this.#pool = ready.pool;
  }

  get beforeRestore(): readonly Step[] {
    const run = async (): Promise<void> => {
      const { request, ownPorts } = this.#ready;
      await refuseOldNodes(await this.#newestBackup(), { owner: request.login.owner, ports: ownPorts });
    };
    return this.#continues ? [{ text: 'check that no node that the repository lists answers', run }] : [];
  }

  /** They must run before the server starts, because it archives from then on. */
  get afterRestore(): readonly Step[] {
    const run = (): Promise<void> => this.#refuseOldNodes();
    return this.#continues ? [{ text: 'check that no old node answers', run }] : [];
  }

  /** A backup of Debian's layout lacks the sizes that `init --pooler` gave the old hosts. */
  #sizeMemory(): void {
    const { server, chosen, configFile } = this.#ready;
    const { dataDirectory } = server;
    if ([join(dataDirectory, 'postgresql.conf'), memoryFileOf(configFile)].some(existsSync)) return;
    const { sizes } = sizesFor({ dataDirectory, directory: directoryAt(dataDirectory), facts: null }, chosen);
    if (Object.keys(sizes).length === 0) return;
    printStderr(`sizing the memory settings for this host: ${formatSizes(sizes)}`);
    writeMemoryFile(configFile, dataDirectory, sizes);
  }

  /** Call it when the node is configured, and before its server starts. */
  async prepareStart(): Promise<{ readonly returning: Returning; readonly warnings: readonly string[] }> {
    const { server, request, chosen, configFile, place, fileSteps } = this.#ready;
    const { dataDirectory } = server;
    const { owner } = request.login;
    const { pooler, service, timeout } = this.#options;
    const { former, recorded = {} } = this.#restored();
    const others = new Map([...settingsOfServer(dataDirectory)].filter(([name]) => !reachesOutside(name)));
    const lost = Object.entries(this.#continues ? recorded : {}).filter(([name]) => !others.has(name));
    const returning = returningSettings(
      { ...Object.fromEntries(lost), ...former },
      { continues: this.#continues, pooler: pooler === true, hasRepository: fileSteps !== null, chosen },
      this.#continues ? optionsOf(wholeText(readHostConfig(configFile, owner))) : new Map(),
      Object.fromEntries(others),
    );
    const { atStart, later, hasPool, usesHostFile } = returning;
    if (usesHostFile) await this.#refuseOtherRepository();
    if (hasPool && service)
      this.#pool ??= await asRootAsync(() =>
        planNodePool({ owner, host: place.host, timeout, master: null, clientNetworks: [] }),
      );
    if (!isRunning(dataDirectory) && Object.keys(atStart).length > 0)
      changeConfiguration(join(dataDirectory, 'postgresql.auto.conf'), atStart);
    if (hasPool && !isRunning(dataDirectory)) this.#sizeMemory();
    this.#returning = returning;
    const all = { ...atStart, ...later, ...chosen };
    const lacks = (...names: readonly string[]): boolean =>
      this.#continues && !names.some((name) => all[name]);
    const warnings = [
      ...(hasPool && this.#pool === null
        ? ['the old cluster had pools, and with --no-service none is installed; see pgkeeper proxy-config']
        : []),
      ...(lacks('archive_command', 'archive_library')
        ? ['the backup has no archive_command, so archiving and backups are off; see pgkeeper backup setup']
        : []),
      ...(lacks('pg_keeper.event_command') ? ['the backup has no event_command, so no alerts are sent'] : []),
    ];
    return { returning, warnings };
  }

  get afterRegistration(): readonly Step[] {
    const { pooler } = this.#options;
    const steps = [
      {
        text: "continue the old cluster's archive, backups and alerts, and its pool if it had one",
        run: async () => {
          if (this.#returning?.usesHostFile === true) await this.#verifyArchive();
          await this.#storeSettings();
          await this.#installPool();
        },
      },
      {
        text: 'run HAProxy and PgBouncer as services, with a new password for the pool',
        run: async () => {
          await this.#storeSettings();
          await this.#installPool();
        },
      },
    ] as const;
    return this.#continues ? [steps[0]] : pooler === true ? [steps[1]] : [];
  }

  async #newestBackup(): Promise<readonly OldCluster[]> {
    const { request, server } = this.#ready;
    makeDataDirectory(request.login.owner, server.dataDirectory);
    const command = { ...request, targetTime: null, configFile: request.target.configFile };
    const found = await readBackupNodes(command, server.dataDirectory).catch((error: unknown) => {
      printStderr(`warning: cannot read the repository's list of nodes: ${maskedMessageOf(error)}`);
      return null;
    });
    return found === null ? [] : [found];
  }

  async #refuseOldNodes(): Promise<void> {
    const { server, request, ownPorts } = this.#ready;
    const { dataDirectory } = server;
    const { owner } = request.login;
    const { oldAddresses = [], former } = this.#restored();
    const { systemIdentifier } = withRightsOf(owner, () => readIdentity(dataDirectory));
    const later = [
      ...earlierAsidesOf(dataDirectory).map((path) => clusterOfData(path, owner)),
      ...(await this.#newestBackup()),
    ].filter((one) => one.systemIdentifier === systemIdentifier);
    const registered = isRunning(dataDirectory)
      ? await this.#asSuperuser(({ client }) =>
          queryRows<{ conninfo: string }>(client, 'select conninfo from pgkeeper.node_info'),
        )
      : [];
    await refuseOldNodes(
      [{ systemIdentifier, nodes: oldAddresses, listener: former[listenerSetting] }, ...later],
      {
        owner,
        ports: ownPorts,
        members: registered.map(({ conninfo }) => conninfo),
      },
    );
  }

  /** Otherwise archiving would fail from the start, and fill the disk. */
  async #refuseOtherRepository(): Promise<void> {
    const { server, request, configFile } = this.#ready;
    const { dataDirectory } = server;
    const host = { dataDirectory, serverConfig: configFile, owner: request.login.owner };
    const state = await new PgBackRest({ ...host, directory: null, nodeName: null }).readState();
    if (state.systemIdentifier === readIdentity(dataDirectory).systemIdentifier) return;
    throw refused(
      state.systemIdentifier === null
        ? "this host's file of pgBackRest does not lead to the old cluster's repository"
        : 'the repository belongs to another cluster than this backup, as after a major upgrade',
      [
        `Give the backup's repository with --repository. Or leave out ${reuseFlag}, and set up an empty one with pgkeeper backup setup.`,
      ],
    );
  }

  /** Also completes pgBackRest's file, whose port and retention were not final before the restore. */
  async #verifyArchive(): Promise<void> {
    const { dataDirectory, timeout } = this.#options;
    const given = { repository: null, options: new Map<string, string>() };
    const setup = await prepareSetup({ dataDirectory, timeout, reuseRepository: true }, given);
    for (const step of hostSteps(setup)) await step.run();
    if (setup.cluster === null)
      throw refused(`pgBackRest is not set up on ${setup.waitingFor.join(', ')}`, [
        'Run pgkeeper backup setup there.',
      ]);
    const changes = new ClusterChanges(setup.cluster.nodes, setup.host.owner, setup.timeoutMs);
    const plan = { ...setup.cluster, archiving: {}, backups: {} };
    const onSegment = (name: string): void => printStderr(`${name} has reached ${setup.repository}`);
    for (const step of clusterSteps(setup, plan, changes, onSegment)) await step.run();
  }

  /** As `pgkeeper set` does, so that every node and every later backup has them. A worker need not run yet. */
  async #storeSettings(): Promise<void> {
    const { atStart, later } = this.#returning ?? {};
    await this.#asSuperuser(({ client }) => storeChanges(client, { ...atStart, ...later }));
  }

  async #installPool(): Promise<void> {
    if (this.#pool === null) return;
    const login = await this.#asSuperuser(async ({ client, conninfo }) => {
      // A copy must not hold the password of production's pools.
      if (!this.#continues && (await readPoolPassword(client)) !== undefined)
        await installPoolLogin(client, generatePassword());
      return conninfo;
    });
    await this.#pool.stepWith(() => login).run();
  }

  #asSuperuser<T>(work: (session: Session) => Promise<T>): Promise<T> {
    const { server, request } = this.#ready;
    const login = { ...request.login, dbname: this.#restored().dbname };
    return withSuperuser(directoryAt(server.dataDirectory), login, work);
  }
}
