/** The text of the systemd units that `init` and `join` install. Pure. */
import { join } from 'node:path';

export interface UnitFacts {
  readonly dataDirectory: string;
  readonly configFile: string;
  readonly binDirectory: string;
  readonly user: string;
  readonly gid: number;
  /** The command that starts pgkeeper. */
  readonly program: readonly string[];
}

/** Quotes a word for a command line of systemd, which expands % and $. */
export function unitWord(text: string): string {
  return `"${text.replace(/[\\"]/g, '\\$&').replace(/[%$]/g, '$&$&')}"`;
}

const command = (words: readonly string[]): string => words.map(unitWord).join(' ');

/** The first line of every unit. `uninstall` finds a server's units by it. */
export function unitMark(dataDirectory: string): string {
  return `# Written by pgkeeper for the server in ${JSON.stringify(dataDirectory)}.`;
}

const fenceLine = ({ program, dataDirectory }: UnitFacts): string =>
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

export function plainDropIn(facts: UnitFacts): string {
  return `${unitMark(facts.dataDirectory)}\n\n[Service]\n${fenceLine(facts)}\n`;
}

/**
 * For a server that has no unit yet. This unit starts it at boot and stops it at shutdown. It does not track
 * the postmaster, so the worker can restart the server in between.
 */
export function serverUnit(facts: UnitFacts): string {
  const { dataDirectory, configFile, binDirectory, user, gid } = facts;
  const control = join(binDirectory, 'pg_ctl');
  const start = '"$0" status -D "$1" >/dev/null || exec "$0" start -W -D "$2" -l "$1/pgkeeper-start.log"';
  return `${unitMark(dataDirectory)}

[Unit]
Description=PostgreSQL server
Wants=network-online.target
After=network-online.target
RequiresMountsFor=${`"${dataDirectory.replace(/[\\"]/g, '\\$&').replaceAll('%', '%%')}"`}

[Service]
Type=oneshot
RemainAfterExit=yes
User=${user}
Group=${gid}
${fenceLine(facts)}
ExecStart=${command(['/bin/sh', '-c', start, control, dataDirectory, join(configFile, '..')])}
ExecReload=${command([control, 'reload', '-D', dataDirectory])}
ExecStop=-${command([control, 'stop', '-m', 'fast', '-t', '3600', '-D', dataDirectory])}
TimeoutStopSec=1h
TasksMax=infinity
OOMPolicy=continue

[Install]
WantedBy=multi-user.target
`;
}
