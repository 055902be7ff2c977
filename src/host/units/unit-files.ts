/** The text of the systemd units that `init` and `join` install. Pure. */
import { join } from 'node:path';
import { unitMark } from '../../process/systemd/installed-units.js';

export interface UnitFacts {
  readonly dataDirectory: string;
  readonly configFile: string;
  readonly binDirectory: string;
  readonly user: string;
  readonly gid: number;
  /** The command that starts pgkeeper. */
  readonly program: readonly string[];
}

/** A line break would begin a new setting, which systemd would carry out as root. */
export function rejectControlCharacters(text: string): string {
  if (/\p{Cc}/u.test(text))
    throw new Error(
      `${JSON.stringify(text)} contains a control character, so it cannot stand in a unit; rename it`,
    );
  return text;
}

/** Quotes a word for a command line of systemd, which expands % and $. */
export function unitWord(text: string): string {
  return `"${rejectControlCharacters(text).replace(/[\\"]/g, '\\$&').replace(/[%$]/g, '$&$&')}"`;
}

export const command = (words: readonly string[]): string => words.map(unitWord).join(' ');

/** Quotes a path for a setting in which systemd expands only %. */
export function unitPath(path: string): string {
  return `"${rejectControlCharacters(path).replace(/[\\"]/g, '\\$&').replaceAll('%', '%%')}"`;
}

export type FenceFacts = Pick<UnitFacts, 'program' | 'dataDirectory'>;

const fenceLine = ({ program, dataDirectory }: FenceFacts): string =>
  `ExecStartPre=-${command([...program, 'fence-after-boot', '-D', dataDirectory])}`;

/** Fills in deploy/pgkeeper.service. */
export function workerUnit(template: string, facts: UnitFacts, serverUnit: string): string {
  const { program, dataDirectory, user, gid } = facts;
  const body = template
    .slice(template.indexOf('[Unit]'))
    .replace(/^After=.*$/m, (line) => `${line} ${serverUnit}`)
    .replace(/^User=.*$/m, () => `User=${user}`)
    .replace(/^Group=.*$/m, `Group=${gid}`)
    .replace(/^EnvironmentFile=.*\n/m, '')
    .replace(/^ExecStart=.*$/m, () => `ExecStart=${command([...program, 'worker', '-D', dataDirectory])}`);
  return `${unitMark(dataDirectory)}\n\n${body}`;
}

/** Fills in deploy/postgresql-unit.conf. */
export function debianDropIn(template: string, facts: UnitFacts): string {
  const body = template
    .slice(template.indexOf('[Service]'))
    .replace(/^ExecStartPre=.*$/m, () => fenceLine(facts));
  return `${unitMark(facts.dataDirectory)}\n\n${body}`;
}

export function plainDropIn(facts: FenceFacts): string {
  return `${unitMark(facts.dataDirectory)}

[Service]
${fenceLine(facts)}
# The worker starts a crashed server. systemd would also start one that the worker has just fenced.
Restart=no
`;
}

/** As in the units of the RPMs: the OOM killer spares the postmaster, and may choose any of its children. */
const oomProtection = `OOMScoreAdjust=-1000
Environment=PG_OOM_ADJUST_FILE=/proc/self/oom_score_adj PG_OOM_ADJUST_VALUE=0`;

/** The arguments are pg_ctl, the data directory and the folder of postgresql.conf. */
const runServer = unitWord('exec "$(dirname "$0")/postgres" -D "$2" >>"$1/pgkeeper-start.log" 2>&1');
const isDown = unitWord('! "$0" status -D "$1" >/dev/null');
/** What release 0.3.0 wrote instead of runServer. systemd did not track that server. */
const startUntracked = unitWord(
  '"$0" status -D "$1" >/dev/null || exec "$0" start -W -D "$2" -l "$1/pgkeeper-start.log"',
);

/** The postmaster is the main process. A start is skipped while the server runs outside the unit. */
function trackedStart(args: string): string {
  return `ExecCondition="/bin/sh" "-c" ${isDown} ${args}
ExecStart="/bin/sh" "-c" ${runServer} ${args}
KillMode=mixed
KillSignal=SIGINT
UMask=0077`;
}

/** For a server that has no unit yet. */
export function serverUnit(facts: UnitFacts): string {
  const { dataDirectory, configFile, binDirectory, user, gid } = facts;
  const control = join(binDirectory, 'pg_ctl');
  return `${unitMark(dataDirectory)}

[Unit]
Description=PostgreSQL server
Wants=network-online.target
After=network-online.target
RequiresMountsFor=${unitPath(dataDirectory)}

[Service]
Type=exec
User=${user}
Group=${gid}
${fenceLine(facts)}
${trackedStart(command([control, dataDirectory, join(configFile, '..')]))}
ExecReload=${command([control, 'reload', '-D', dataDirectory])}
ExecStop=-${command([control, 'stop', '-m', 'fast', '-t', '3600', '-D', dataDirectory])}
TimeoutStopSec=1h
TasksMax=infinity
OOMPolicy=continue
${oomProtection}

[Install]
WantedBy=multi-user.target
`;
}

/** Upgrades the serverUnit of releases up to 0.4.0, unless an operator has chosen a value. */
export function withOomProtection(text: string): string {
  return text.includes('OOMScoreAdjust') ? text : text.replace(/^OOMPolicy=.*$/m, `$&\n${oomProtection}`);
}

/** Upgrades the serverUnit of release 0.3.0. Any other text is returned as it is. */
export function withTrackedServer(text: string): string {
  const start = `ExecStart="/bin/sh" "-c" ${startUntracked} `;
  const line = text.split('\n').find((one) => one.startsWith(start));
  if (line === undefined) return text;
  return text
    .replace(line, () => trackedStart(line.slice(start.length)))
    .replace(/^Type=oneshot$/m, 'Type=exec')
    .replace(/^RemainAfterExit=yes\n/m, '');
}
