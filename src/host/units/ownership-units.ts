/**
 * The text of the units that keep a server inside its own unit. Pure. They only add to the server's and the
 * worker's unit, so an upgrade can install them and keep what an operator has changed there.
 */
import { unfinishedPaths } from '../../process/copy/unfinished-data.js';
import {
  aheadOfOrder,
  jointJobsMs,
  runtimePathsOf,
  unitMark,
} from '../../process/systemd/installed-units.js';
import { command, rejectControlCharacters, unitPath } from './unit-files.js';

export interface Ownership {
  readonly dataDirectory: string;
  /** The names of the two units, with ".service". */
  readonly server: string;
  readonly worker: string;
  /** The owner of the data directory. */
  readonly user: string;
  /** The command that starts pgkeeper. */
  readonly program: readonly string[];
  /**
   * The real paths of the folders that a rewind, a copy or `pgkeeper set` writes to. For the data directory
   * that is its parent: a copy is renamed into its place, which fails on a mount point.
   */
  readonly writtenFolders: readonly string[];
  readonly systemdVersion: number;
}

export const dropInName = 'pgkeeper-host.conf';

/** An older systemd can drop a message of systemd-notify, and would then kill a healthy worker. */
const reliableNotifySince = 246;

const handoverStopTimeout = 'TimeoutStopSec=660s';

export function oldSystemdNotes(version: number): readonly string[] {
  const note = `systemd ${version} can lose the worker's messages, so its unit gets Type=simple and no watchdog; a hung worker is not restarted`;
  return version < reliableNotifySince ? [note] : [];
}

/** The contents of each file, by its path below /etc/systemd/system. */
export function ownershipFiles(facts: Ownership): ReadonlyMap<string, string> {
  const stem = facts.worker.replace(/\.service$/, '');
  const bodies = {
    [`${stem}-start.socket`]: startSocket(facts, stem),
    [`${stem}-start@.service`]: startService(facts, stem),
    [`${stem}-handover.service`]: handoverService(facts, stem),
    [`${facts.server}.d/${dropInName}`]: serverDropIn(facts, stem),
    [`${facts.worker}.d/${dropInName}`]: workerDropIn(facts, stem),
  };
  const head = `${unitMark(facts.dataDirectory)}\n# pgkeeper install-units writes this file again. Put changes into a drop-in.\n`;
  return new Map(Object.entries(bodies).map(([path, body]) => [path, `${head}\n${body}`]));
}

function startSocket({ server, user }: Ownership, stem: string): string {
  return `[Unit]
Description=pgkeeper: lets the worker start ${server}
# A stop of the server's unit removes this socket. The server then stays down until root starts it.
PartOf=${server}
# The defaults, without Before=sockets.target. With it, a shutdown would remove the socket after the server has
# stopped, and the worker would not hand over.
DefaultDependencies=no
Requires=sysinit.target
After=sysinit.target
Conflicts=shutdown.target
Before=shutdown.target
StartLimitIntervalSec=0

[Socket]
ListenStream=${runtimePathsOf(stem).startSocket}
SocketUser=${user}
SocketMode=0600
RemoveOnStop=yes
Accept=yes

[Install]
WantedBy=sockets.target
`;
}

/** Its arguments are the start socket, the server's unit, the worker's stop mark and the data directory. */
export function startScript(): string {
  const isActive = 'systemctl is-active --quiet -- "$1"';
  const hasPostmaster = '[ "/proc/$(systemctl show --property=MainPID --value -- "$1")/cwd" -ef "$3" ]';
  const isStarting = hasJob('$1', 'start|restart');
  return [
    `[ ! -d "$2" ] && ${isStarting} && systemctl start --job-mode=fail -- "$1" && exit 0`,
    'verb=start',
    'tries=0',
    `while ${isActive} && ! ${hasPostmaster} && ! ${isStarting}`,
    'do [ $((tries += 1)) -lt 20 ] || { verb=restart; break; }',
    'sleep 0.05',
    'done',
    '[ -S "$0" ] || exit 0',
    '[ -d "$2" ] || exec systemctl "$verb" --job-mode=fail -- "$1"',
    `${hasJob('$1', 'stop')} || exec systemctl "$verb" ${aheadOfOrder} -- "$1"`,
  ].join('; ');
}

function startService({ server, dataDirectory }: Ownership, stem: string): string {
  const { startSocket, workerStopMark } = runtimePathsOf(stem);
  return `[Unit]
Description=pgkeeper: start of ${server}
CollectMode=inactive-or-failed

[Service]
# This reads nothing from the caller. It uses start, which systemd merges with a start by root. A restart would
# interrupt that, and the server could hang. Only a unit that stays active without a postmaster is restarted.
# With --job-mode=fail it never cancels a stop job. A worker that hands over before its own stop waits
# for this start, so the start must not wait for that stop. That mode would replace a stop job, so it looks first.
ExecStart=-${command(['/bin/sh', '-c', startScript(), startSocket, server, workerStopMark, dataDirectory])}
StandardInput=null
StandardOutput=socket
StandardError=socket
`;
}

const hasJob = (unit: string, types: string): string =>
  `systemctl list-jobs --no-legend -- "${unit}" | grep -qE " (${types}) "`;

/**
 * Waits until the unit $0 has started, if a stop would signal all its processes, as Debian's does. pg_ctl gives
 * up its own wait for a long recovery after 60 s, and the start then ends.
 */
function awaitStartScript(): string {
  const has = (property: string, value: string): string =>
    `[ "$(systemctl show --property=${property} --value -- "$0")" = ${value} ]`;
  return [
    `${has('KillMode', 'control-group')} || exit 0`,
    'tries=0',
    `while ${has('ActiveState', 'activating')} && [ $((tries += 1)) -le 700 ]`,
    'do sleep 0.1',
    'done',
  ].join('; ');
}

function handoverService({ server, worker, program, dataDirectory }: Ownership, stem: string): string {
  const isActive = 'systemctl is-active --quiet -- "$0"';
  const awaitJobs = `${isActive} || exit 0; sleep ${jointJobsMs / 1000}`;
  const handOver = `${hasJob('$0', 'stop')} || exit 0; exec "$@"`;
  const startWorker = `${isActive} && ${hasJob('$0', 'restart')} && ${hasJob('$1', 'start|restart')} || exit 0; exec systemctl start ${aheadOfOrder} -- "$1"`;
  return `[Unit]
Description=pgkeeper: handover before ${server} stops
# This unit stops with the server's unit, and before it and the worker. A crash does not stop it.
PartOf=${server}
After=${server} ${worker}
# Otherwise "systemctl stop postgresql" would return before the stop has begun, and a start would cancel it.
After=postgresql.service
StartLimitIntervalSec=0

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/true
# This folder shows the worker that the start of the server has ended.
RuntimeDirectory=${stem}-handover
# systemctl queues the jobs of one command one after the other.
ExecStop=-${command(['/bin/sh', '-c', awaitJobs, server])}
# Only a stop job causes a handover. A restart job stays a restart in place.
ExecStop=-${command(['/bin/sh', '-c', handOver, server, ...program, 'before-stop', '-D', dataDirectory])}
# The worker may have started the server a moment ago. systemd would interrupt that start with SIGTERM to
# every process, instead of a fast shutdown, and PostgreSQL can then hang for good.
ExecStop=-${command(['/bin/sh', '-c', awaitStartScript(), server])}
# A worker that restarts too must be back before the shutdown begins, or its guard would kill a master.
# systemd would start it after the server. This lets the worker's job run now, and waits for it.
ExecStop=-${command(['/bin/sh', '-c', startWorker, server, worker])}
# The worker ends the wait earlier. This allows for the longest shutdown_timeout.
${handoverStopTimeout}
SyslogIdentifier=pgkeeper
`;
}

/** Lines for the section [Unit]. `stem` is the worker's unit, without ".service". */
export function startConditions(dataDirectory: string, stem: string): string {
  const unfinished = unfinishedPaths(dataDirectory).map(
    (path) => `ConditionFileNotEmpty=!${rejectControlCharacters(path).replaceAll('%', '%%')}`,
  );
  return `# Skip a start during a rewind or a copy. The worker starts the server afterwards.
ConditionPathExists=!${runtimePathsOf(stem).rejoinMark}
${unfinished.join('\n')}
`;
}

function serverDropIn({ dataDirectory }: Ownership, stem: string): string {
  return `[Unit]
Wants=${stem}-start.socket ${stem}-handover.service
# From systemd 249 on, this starts both again if they are stopped beside a running server.
Upholds=${stem}-start.socket ${stem}-handover.service
# The worker paces its own starts.
StartLimitIntervalSec=0
${startConditions(dataDirectory, stem)}`;
}

/** ProtectSystem=full makes these read-only. */
const protectedFolder = /^\/(usr|etc|boot|efi)\/./;

function workerDropIn({ worker, writtenFolders, systemdVersion }: Ownership, stem: string): string {
  const writable = [...new Set(writtenFolders)].filter((folder) => protectedFolder.test(folder));
  const markStop = `${hasJob('$0', 'stop')} || exit 0; exec mkdir -- "$1"`;
  const withoutNotify = oldSystemdNotes(systemdVersion).map(
    (note) =>
      `# ${note}.\nType=simple\nWatchdogSec=0\n# The worker's request for more time can be lost too, so allow for the longest handover.\n${handoverStopTimeout}\n`,
  );
  return `[Service]
${withoutNotify.join('')}RuntimeDirectory=${stem}
# A busy server must not starve its worker, or the watchdog would take it for hung.
CPUWeight=1000
# Tells the worker a stop from a restart, for handover_on_worker_stop. Without D-Bus, only root can list jobs.
ExecStop=-+${command(['/bin/sh', '-c', markStop, worker, runtimePathsOf(stem).workerStopMark])}
${writable.map((folder) => `ReadWritePaths=${unitPath(`-${folder}`)}\n`).join('')}`;
}
