/** What `init --from-patroni` and `join --from-patroni` share: their options, the consent, and the steps around Patroni. */

import { resolve } from 'node:path';
import { s3Flags } from '../../backup/setup/s3-options.js';
import { since } from '../../core/formats/postgres-versions.js';
import {
  nodeRequestOf,
  type PatroniFacts,
  type SettingValues,
  type SetupOptions,
} from '../../host/machine/options.js';
import { ownerFor, succeedsAs } from '../../host/machine/owner.js';
import { runStepsAs, type Step } from '../../host/machine/plan.js';
import { directoryAt, type LocalServer } from '../../host/node/local-server.js';
import { pollUntil } from '../../poll-until.js';
import { asRootAsync, withRightsOf } from '../../process/change-user.js';
import { resolveDataPath } from '../../process/data-directory.js';
import { readDataMajor } from '../../process/data-version.js';
import { listNames } from '../../process/files/lookup.js';
import { otherManagers, runningText } from '../../process/managers/other-managers.js';
import { superuserOf, textAt } from '../../process/managers/patroni-config.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { debianUnit } from '../../process/systemd/installed-units.js';
import { isSamePath } from '../../process/systemd/starting-units.js';
import { readUnit, unitSearchPath } from '../../process/systemd/unit-definitions.js';
import { askYesNo } from '../../terminal/confirmation.js';
import { CommandFailure, exitCodes, refused, wrongUsage } from '../../terminal/exit-codes.js';
import { printStderr } from '../../terminal/output.js';
import { refusal } from '../../terminal/refusals.js';
import { shellWord } from '../../text/shell-word.js';
import { isOn } from './cluster-verdict.js';
import { type Inspection, inspectPatroni, removeRecord, writeRecord } from './inspect.js';
import type { MemberContext } from './member-verdict.js';
import { isEveryAddress, parseAddress } from './rest-api.js';
import { nextStartWarnings, releaseFiles, startAtBoot, startConfOf } from './server-files.js';
import { memberSlotOf, permanentLogicalSlots } from './slot-names.js';
import { disableUnits, killPatroni, pausePatroni, removeDropIns } from './stop-patroni.js';
import { type Verdict, verdictLines } from './verdict.js';

/** The options of `init` or `join`, without those that Patroni's configuration supplies. */
export type MoveOptions<T extends SetupOptions> = Omit<T, 'dataDirectory' | 'name' | 'from'> & {
  readonly dataDirectory?: string;
  readonly name?: string;
  readonly from?: string;
  readonly fromPatroni?: string;
  readonly acceptLosses?: boolean;
};

/** These would restart or replace the server. */
const hostSetupFlags: readonly { readonly key: string; readonly flag: string }[] = [
  { key: 'pooler', flag: '--pooler' },
  { key: 'repository', flag: '--repository' },
  { key: 'reuseRepository', flag: '--reuse-repository' },
  { key: 'secretsFile', flag: '--secrets-file' },
  ...s3Flags,
];

const otherFlags = [
  'restart',
  'force',
  'fromBackup',
  'targetTime',
  'beforeXid',
  'targetName',
  'targetLsn',
  'targetTimeline',
  'backup',
  'acceptDataLoss',
  'cloneCommand',
];

export async function inspectForMove(options: MoveOptions<SetupOptions>): Promise<Inspection> {
  if (options.fromPatroni === undefined)
    throw wrongUsage(`${'witness' in options ? '--witness' : '--accept-losses'} needs --from-patroni`);
  if (options.fromPatroni === '')
    throw wrongUsage("--from-patroni: give the file of Patroni's configuration");
  const other = otherFlags
    .find((flag) => flag in options)
    ?.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
  if (other !== undefined)
    throw wrongUsage(`--${other} cannot be used with --from-patroni, which keeps the server running`);
  const later = hostSetupFlags.find(({ key }) => key in options)?.flag;
  if (later !== undefined)
    throw wrongUsage(`${later} cannot be used with --from-patroni, which sets up only the node`, [
      'When all members have moved, run on each host: pgkeeper proxy-config --pooler --install, and pgkeeper backup setup.',
    ]);
  const inspection = await inspectPatroni(options.fromPatroni, options.dataDirectory);
  if (options.name !== undefined && options.name !== inspection.name)
    throw wrongUsage(`--name ${options.name}: commits know this member as ${inspection.name}`, [
      'Leave out --name.',
    ]);
  if (
    options.dataDirectory !== undefined &&
    !isSamePath(resolveDataPath(resolve(options.dataDirectory)), inspection.dataDirectory)
  )
    throw wrongUsage(`-D ${options.dataDirectory}: Patroni manages ${inspection.dataDirectory}`, [
      'Leave out -D.',
    ]);
  return inspection;
}

export function serverLocationOf({ local, name, dataDirectory }: Inspection): {
  name: string;
  dataDirectory: string;
  host?: string;
} {
  const address = textAt(local, 'postgresql.connect_address') ?? textAt(local, 'postgresql.listen') ?? '';
  const { host } = parseAddress(address, 5432);
  return { name, dataDirectory, ...(isEveryAddress(host) ? {} : { host }) };
}

export function factsOf(inspection: Inspection): PatroniFacts {
  const { cluster, name, dataDirectory } = inspection;
  // In PostgreSQL 16 the worker takes Patroni's copies over. Later, they would be in the way of PostgreSQL's own.
  const logical =
    readDataMajor(dataDirectory) >= since.failoverSlots ? permanentLogicalSlots(cluster?.dynamic ?? {}) : [];
  return {
    superuser: superuserOf(inspection.local),
    members: [name, ...(cluster?.members ?? []).map((member) => member.name)],
    slotOf: memberSlotOf,
    logicalCopies: logical,
  };
}

const unitSettings =
  `LimitNOFILE LimitNPROC LimitMEMLOCK LimitCORE LimitSTACK LimitAS Nice CPUAffinity CPUQuota CPUWeight IOWeight
  MemoryHigh MemoryMax NUMAPolicy Slice UMask SupplementaryGroups RequiresMountsFor RuntimeDirectory ExecStartPre`.split(
    /\s+/,
  );

function unitWarnings(name: string): readonly string[] {
  const unit = readUnit(name, unitSearchPath);
  const found = unitSettings.filter((setting) => unit?.values(setting).length);
  return found.length === 0
    ? []
    : [
        `${found.join(', ')} of ${name} end at the server's next start. Give the server's unit those that it needs, with systemctl edit`,
      ];
}

export function contextOf(inspection: Inspection, options: SetupOptions, isReplica: boolean): MemberContext {
  const programs = listNames('/proc')
    .filter(Number)
    .map((pid) => readFileOrEmpty(`/proc/${pid}/comm`).trim());
  return {
    major: readDataMajor(inspection.dataDirectory),
    given: nodeRequestOf(options).settings,
    isReplica,
    variables: [...(inspection.process?.environment.keys() ?? [])],
    hasWatchdog: succeedsAs(ownerFor(inspection.dataDirectory), 'test', [
      '-w',
      textAt(inspection.local, 'watchdog.device') ?? '/dev/watchdog',
    ]),
    losesBootStart: !options.service && inspection.units.length > 0,
    hostWarnings: [
      ...nextStartWarnings(directoryAt(inspection.dataDirectory)),
      ...inspection.units.flatMap(unitWarnings),
    ],
    dcsReaders: ['vip-manager', 'confd'].filter((name) => programs.includes(name)),
  };
}

/** The values of --set come last, and so they win. */
export function withSettings(settings: SettingValues, { set = [] }: SetupOptions): readonly string[] {
  return [...Object.entries(settings).map(([name, value]) => `${name}=${value}`), ...set];
}

export function refuseObstacles({ obstacles }: Verdict): void {
  if (obstacles.length > 0) throw refusal(exitCodes.refused, obstacles);
}

export function showVerdict(verdict: Verdict): void {
  for (const line of verdictLines(verdict)) printStderr(line);
}

export async function refuseLossesWithoutConsent(
  { lost, unknownKeys }: Verdict,
  { acceptLosses }: MoveOptions<SetupOptions>,
): Promise<void> {
  if (lost.length + unknownKeys.length === 0 || acceptLosses === true) return;
  if (await askYesNo('Go on without what is lost?')) return;
  throw refused('the move would lose what is listed above; nothing was changed', [
    'Give the replacements that you need with --set, and run this again with --accept-losses.',
  ]);
}

export function verdictJson(
  { carriedOver, replaced, lost, unknownKeys, warnings }: Verdict,
  wayBack: readonly string[],
): object {
  return { carriedOver, replaced, lost, unknownKeys, warnings, wayBack };
}

/**
 * Puts the steps around Patroni among the ordinary ones. Every step that can comes before Patroni ends,
 * because its REST port is dead from then until the worker has started.
 */
export function aroundPatroni(
  inspection: Inspection,
  server: LocalServer,
  steps: readonly Step[],
  isLeader: boolean,
): readonly Step[] {
  if (inspection.cluster === null) return steps;
  const { process: patroni, units, dataDirectory, api } = inspection;
  const usesSystemd = units.length > 0 || server.services !== null;
  const when = (condition: boolean, step: Step): readonly Step[] => (condition ? [step] : []);
  const rolePath = isLeader ? '/primary' : '/health';
  return [
    ...when(patroni !== null, {
      text: 'pause Patroni on all members',
      run: () => asRootAsync(() => pausePatroni(inspection, isLeader)),
    }),
    ...steps.filter(({ isPreparatory }) => isPreparatory),
    ...when(usesSystemd, {
      text: [
        ...(server.services === null ? [] : ['let systemd start the server at boot']),
        ...units.map((unit) => `disable ${unit}`),
      ].join(', and '),
      run: () => {
        writeRecord(inspection);
        if (server.services !== null) startAtBoot(directoryAt(dataDirectory));
        return asRootAsync(() => disableUnits(inspection));
      },
    }),
    {
      text: 'end Patroni, and take over its files; the server keeps running',
      run: async () => {
        writeRecord(inspection);
        if (patroni !== null) await asRootAsync(() => killPatroni(patroni, inspection, server.timeoutMs));
        releaseFiles(directoryAt(dataDirectory));
      },
    },
    ...steps.filter(({ isPreparatory }) => !isPreparatory),
    ...when(server.services !== null, {
      text: `wait until the worker answers ${rolePath} in Patroni's place`,
      run: async () => {
        const answers = async (): Promise<boolean> =>
          (await api.ask(rolePath).catch(() => null))?.status === 200;
        if ((await pollUntil({ timeoutMs: server.timeoutMs, everyMs: 100 }, answers)) === null)
          throw new CommandFailure(exitCodes.timeout, `${rolePath} does not answer 200`, [
            'pgkeeper check says why.',
          ]);
      },
    }),
  ];
}

/** Runs the steps, and verifies that Patroni has not come back. */
export async function runMove(
  inspection: Inspection,
  steps: readonly Step[],
  wayBack: readonly string[],
): Promise<void> {
  const owner = ownerFor(inspection.dataDirectory);
  try {
    await runStepsAs(owner, steps);
  } catch (error) {
    const config = await inspection.api.json('/config').catch(() => null);
    const isUntouched = config !== null && !isOn(config, 'pause');
    if (!(error instanceof CommandFailure) || isUntouched || inspection.cluster === null) throw error;
    const hints = [...error.hints, 'Patroni is paused, so there is no failover meanwhile.', ...wayBack];
    throw new CommandFailure(error.exitCode, error.message, hints, error.failureCode);
  }
  const [again] = (await otherManagers(inspection.dataDirectory)).running;
  if (again !== undefined)
    throw new CommandFailure(
      exitCodes.failed,
      `${runningText(again)} again, because a supervisor has started it`,
      ['Tell that supervisor not to start Patroni, and run the same command again.'],
    );
  await removeDropIns(inspection);
  withRightsOf(owner, () => removeRecord(inspection));
}

/** The lines that are indented are commands. */
export function wayBackOf(
  { file, local, process: patroni, shownUnit, dataDirectory }: Inspection,
  { services }: LocalServer,
): readonly string[] {
  const directory = directoryAt(dataDirectory);
  const noStartAtBoot =
    services === null
      ? []
      : debianUnit(directory.configFile) === null
        ? [`systemctl disable ${shellWord(services.server)}`]
        : [`echo manual > ${shellWord(startConfOf(directory))}`];
  const login = `-U ${shellWord(superuserOf(local).user)} --patroni-config ${shellWord(file)}`;
  const start =
    shownUnit === null ? `patroni ${shellWord(file)}` : `systemctl enable --now ${shellWord(shownUnit)}`;
  return [
    `To go back to Patroni, run this on each host that has moved, the master's first${patroni?.environment.has('PATRONI_SUPERUSER_PASSWORD') ? ", with the superuser's password in PGPASSWORD" : ''}:`,
    `  ${[...noStartAtBoot, `pgkeeper uninstall -D ${shellWord(dataDirectory)} ${login} --yes`, start].join(' && ')}`,
    'Then, once patronictl list shows all members:',
    `  patronictl -c ${shellWord(file)} resume`,
    // Otherwise the unit would stop the server that Patroni starts next.
    ...(services === null
      ? []
      : [
          'If pgkeeper restart has run, end with this on each host while it is a standby. Patroni starts the server again:',
          `  systemctl stop ${shellWord(services.server)}`,
        ]),
  ];
}
