/** The steps of `backup setup`. Each records its change, and how to undo it if a later check fails. */
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { onMaster } from '../../cluster/polls/on-master.js';
import type { SettingValues } from '../../host/machine/options.js';
import type { Step } from '../../host/machine/plan.js';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import { actingAs, asRootAsync, withRightsOf } from '../../process/change-user.js';
import { fileBehind } from '../../process/files/access.js';
import { removeEntry, replaceFile, rewriteFile } from '../../process/files/durable.js';
import { printStderr } from '../../terminal/output.js';
import { maskedMessageOf } from '../../text/error-text.js';
import type { ClusterChanges } from './cluster-changes.js';
import { optionsOf, passphraseOption, stanza } from './config-text.js';
import { isUsersConfig } from './decision.js';
import { RepositoryFolder } from './folder.js';
import { refuseOtherFolders } from './nodes.js';
import type { ClusterPlan, HostPlan } from './preparation.js';

/** An element of `changes` in the JSON. */
export type Change =
  | { readonly kind: 'owner' | 'file'; readonly path: string }
  | { readonly kind: 'stanza'; readonly name: string }
  | { readonly kind: 'setting'; readonly name: string; readonly value: string }
  | { readonly kind: 'restart'; readonly node: string };

export interface SetupStep extends Step {
  /** Made when the step has run. */
  readonly changes: readonly Change[];
}

const stanzaTimeoutMs = 120_000;

type Undo = () => unknown;

/** Runs `work`. If it fails, `undos` run in reverse order. */
export async function orRollBack(undos: readonly Undo[], what: string, work: Undo): Promise<void> {
  try {
    await work();
  } catch (error) {
    if (undos.length === 0) throw error;
    printStderr(`rolling back ${what}`);
    try {
      for (const undo of undos.toReversed()) await undo();
    } catch (cause) {
      printStderr(`warning: the rollback has failed: ${maskedMessageOf(cause)}`);
    }
    throw error;
  }
}

export function hostSteps(ready: HostPlan): readonly SetupStep[] {
  const { host, repository, store, config, file, sharing, tool } = ready;
  const folder = store instanceof RepositoryFolder ? store : null;
  const undos: Undo[] = [];
  const step = (text: string, changes: readonly Change[], work: Undo): SetupStep => ({
    text,
    changes,
    run: () => asRootAsync(() => orRollBack(undos, 'the changes on this host', work)),
  });
  const steps: SetupStep[] = [];
  if (folder?.needsOwner === true)
    steps.push(
      step(
        `give the empty ${folder.path} to ${host.owner.name}`,
        [{ kind: 'owner', path: folder.path }],
        () => undos.push(folder.handOver()),
      ),
    );
  if (folder !== null && sharing.length > 0)
    steps.push(
      step(
        `prove that ${folder.path} is one directory for ${sharing.map(({ name }) => name).join(', ')}`,
        [],
        () =>
          folder.withProbe((name) =>
            actingAs(host.owner, () => refuseOtherFolders(sharing, join(folder.path, name), name)),
          ),
      ),
    );
  const [anyNode] = sharing;
  if (folder === null && anyNode !== undefined && host.nodeName !== null) {
    // Hosts that create the stanza at the same time would give it different keys.
    const inTurn = (work: () => Promise<void>): Promise<void> =>
      actingAs(host.owner, () =>
        onMaster(anyNode.conninfo, async ({ client }) => {
          await queryWithTimeout(
            client,
            "select pg_advisory_lock(hashtext('pgkeeper stanza'))",
            [],
            stanzaTimeoutMs,
          );
          await work();
        }),
      );
    steps.push(...remoteSteps(ready, host.nodeName, inTurn));
  }
  const { text } = file;
  const [passphrase, former] = [text, config.text].map((one) => optionsOf(one ?? '').get(passphraseOption));
  // That may be the last copy of the passphrase of the former repository.
  if (text !== null && former !== undefined && former !== passphrase) {
    const path = `${config.path}.until-${new Date().toISOString().replace(/[-:]|\..*/g, '')}`;
    steps.push(
      step(`keep the file with the former passphrase as ${path}`, [{ kind: 'file', path }], () =>
        undos.push(writeConfig(ready, path, config.text ?? '')),
      ),
    );
  }
  if (text !== null)
    steps.push(
      step(
        `write ${config.path}, with ${file.retention.join(', ') || 'no retention'}`,
        [{ kind: 'file', path: config.path }],
        () => undos.push(writeConfig(ready, config.path, text)),
      ),
    );
  steps.push(
    step('check that pgBackRest finds the repository', [], async () => {
      if (folder === null) await tool.readState();
      await folder?.withProbe(async (name) => {
        if (!(await tool.has(name))) throw new Error(`pgBackRest uses another repository than ${repository}`);
      });
    }),
  );
  return steps;
}

/** The server's user must read the file, and nobody else if it has secrets. Returns the function that undoes it. */
function writeConfig({ config, host }: HostPlan, path: string, text: string): Undo {
  const withRights = <T>(work: () => T): T => (config.isChosen ? withRightsOf(host.owner, work) : work());
  const before = path === config.path ? config.text : null;
  return withRights(() => {
    const target = before === null ? path : fileBehind(path);
    const access = before === null ? null : statSync(target);
    const { uid, gid } = host.owner;
    if (optionsOf(text).has(passphraseOption)) replaceFile(target, text, { uid, gid, mode: 0o600 });
    else if (before === null) replaceFile(target, text, { mode: 0o644 });
    else rewriteFile(target, text);
    return () =>
      withRights(() => (access === null ? removeEntry(target) : replaceFile(target, before ?? '', access)));
  });
}

function creationSteps({ state }: HostPlan, run: Step['run']): readonly SetupStep[] {
  if (state.systemIdentifier !== null && state.isStanzaPartial !== true) return [];
  return [{ text: `create the stanza ${stanza}`, changes: [{ kind: 'stanza', name: stanza }], run }];
}

/** For a repository that is no directory. They need the server's pg_control, but not the host's file. */
export function remoteSteps(
  plan: HostPlan,
  node: string,
  inTurn = (work: () => Promise<void>): Promise<void> => work(),
): readonly SetupStep[] {
  const { repository, store, reader, config } = plan;
  if (store instanceof RepositoryFolder) return [];
  const proof = {
    text: `prove that this host can write and delete in ${repository}`,
    changes: [],
    run: () => reader.tryDeleting(),
  };
  return [
    ...(isUsersConfig(config) ? [] : [proof]),
    ...creationSteps(plan, () => inTurn(() => reader.createStanza())),
    { text: `leave a mark in ${repository} for the other hosts`, changes: [], run: () => store.mark(node) },
  ];
}

/** They come after `remoteSteps`. */
export function stanzaSteps(plan: HostPlan): readonly SetupStep[] {
  const { tool, store, recorded, file } = plan;
  const steps = store instanceof RepositoryFolder ? [...creationSteps(plan, () => tool.createStanza())] : [];
  if (recorded?.join() !== file.retention.join())
    steps.push({
      text: 'record the retention in the repository',
      changes: [{ kind: 'file', path: store.retentionPath }],
      run: () => store.recordRetention(file.retention),
    });
  return steps;
}

export function clusterSteps(
  ready: HostPlan,
  { archiving, backups, toRestart }: ClusterPlan,
  cluster: ClusterChanges,
  onSegment: (name: string) => void,
): readonly SetupStep[] {
  const steps = [...stanzaSteps(ready)];
  // A failing archive would fill the master's disk. A failed restart is not undone: the next run continues it.
  const undos: Undo[] = [];
  const archiveStep = (work: Undo) => (): Promise<void> => orRollBack(undos, 'the archive settings', work);
  if (Object.keys(archiving).length > 0)
    steps.push(
      settingStep(
        archiving,
        archiveStep(async () => {
          const before = await cluster.storedValues(Object.keys(archiving));
          undos.push(() => cluster.set(before));
          await cluster.set(archiving);
        }),
      ),
    );
  if (toRestart.length > 0)
    steps.push({
      text: `restart ${toRestart.join(', ')}${toRestart.length > 1 ? ', one at a time' : ''}, for archive_mode`,
      changes: toRestart.map((node) => ({ kind: 'restart', node })),
      run: async () => {
        const restarted = await cluster.restartPending();
        const left = toRestart.filter((name) => !restarted.includes(name));
        if (left.length > 0) throw new Error(`archive_mode is not in force on ${left.join(', ')}`);
        if ('archive_mode' in archiving) undos.unshift(() => cluster.restartPending());
      },
    });
  steps.push({
    text: 'verify that a WAL segment reaches the repository',
    changes: [],
    run: archiveStep(async () => onSegment(await cluster.verifyArchive(ready.tool))),
  });
  if (Object.keys(backups).length > 0) steps.push(settingStep(backups, () => cluster.set(backups)));
  return steps;
}

function settingStep(values: SettingValues, run: Step['run']): SetupStep {
  return {
    text: `set ${Object.keys(values).join(', ')} on every node`,
    changes: Object.entries(values).map(([name, value]) => ({ kind: 'setting', name, value })),
    run,
  };
}
