/** The operator's commands that a worker runs, with the settings that apply to them. */
import { readSetupLeftMs } from '../../cluster/polls/first-hour.js';
import { areTwoNodes } from '../../core/lease/two-nodes.js';
import type { Logger } from '../../logging.js';
import type { Emit } from '../../ports.js';
import { withClient } from '../../postgres/client/connect.js';
import { fetchPoolPassword } from '../../postgres/upkeep/pool-login.js';
import { PgBouncerPools } from '../../postgres/upkeep/pools.js';
import { CommandHooks, type HookContext, runHook } from '../../process/hook.js';
import type { Settings } from '../../settings/settings.js';
import type { Worker } from '../../worker/worker.js';
import { EventHook } from './event-hook.js';
import { RemovalWatch } from './removal.js';
import { RoleHook } from './role-hook.js';

export interface NodeHooks {
  readonly role: RoleHook;
  readonly event: EventHook;
  readonly removal: RemovalWatch;
  /** The ports through which the core runs commands and pauses PgBouncer. */
  readonly portsFor: (emit: Emit) => { readonly hooks: CommandHooks; readonly pools: PgBouncerPools };
  /** The consoles of the pools that may still be paused. */
  readonly poolConsoles: () => readonly string[];
  readonly unresumedPools: () => readonly string[];
}

const session = { applicationName: 'pgkeeper', connectTimeoutMs: 2000 };

const noHooks = {
  roleCommand: '',
  eventCommand: '',
  fencingCommand: '',
  afterCommand: '',
  asyncCommand: '',
  pgbouncer: [],
};

export function createHooks(
  settings: () => Settings,
  worker: () => Worker,
  isStopping: () => boolean,
  logger: Logger,
  onEventError: () => void,
): NodeHooks {
  const { nodeName } = settings();
  // A drill has the settings of production, whose hooks would move its addresses and pools.
  const outward = (): Settings => (worker().isDrill() ? { ...settings(), ...noHooks } : settings());
  const context: HookContext = {
    nodeName,
    timeoutMs: () => settings().commandTimeoutMs,
    dataDirectory: () => settings().dataDirectory ?? '',
    callersCommands: () => settings().callersCommands,
    conninfoOf: (node) => worker().conninfoOf(node),
    log: (outcome) => {
      const result = `${outcome.ok ? 'succeeded' : 'failed'} after ${outcome.tookMs} ms`;
      if (outcome.ok) logger.info(outcome, `${outcome.hook}_command ${result} (${outcome.event})`);
      else logger.warn(outcome, `${outcome.hook}_command ${result} (${outcome.event}; ${outcome.detail})`);
    },
  };
  const commands = () => ({
    fencing: outward().fencingCommand,
    after: outward().afterCommand,
    async: outward().asyncCommand,
  });
  let pools: PgBouncerPools | null = null;
  const removal = new RemovalWatch(worker, () => settings().ownConninfo);
  return {
    removal,
    poolConsoles: () => outward().pgbouncer,
    unresumedPools: () => pools?.unresumed ?? [],
    role: new RoleHook({
      command: () => outward().roleCommand,
      view: () => worker().view(),
      leaseTtlMs: () => settings().leaseTtlMs,
      run: (command, run) => runHook(command, run, context),
      note: (note) => worker().note(note),
    }),
    event: new EventHook({
      command: () => outward().eventCommand,
      mode: () => settings().eventMode,
      onChange: onEventError,
      // An age that cannot be read silences nothing.
      setupLeftMs: () => withClient(settings().ownConninfo, session, readSetupLeftMs).catch(() => 0),
      wasRemovedByOperator: async () => (await removal.read()) === 'wanted',
      hasTwoNodes: () => areTwoNodes(worker().registry?.voters ?? []),
      view: () => worker().view(),
      run: (command, run) => runHook(command, run, context),
      warn: (message) => logger.warn(message),
    }),
    portsFor: (emit) => {
      pools = new PgBouncerPools(
        {
          nodeName,
          consoles: () => outward().pgbouncer,
          password: () => fetchPoolPassword(settings().ownConninfo),
          ownConninfo: () => settings().ownConninfo,
          isStopping,
          warn: (message) => logger.warn(message),
        },
        emit,
      );
      return { hooks: new CommandHooks({ ...context, commands }, emit), pools };
    },
  };
}
