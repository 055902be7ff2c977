/** Prints what `proxy-config` has written, how to start it, and what is still needed. */
import { join } from 'node:path';
import { succeedsAs } from '../../host/machine/owner.js';
import { askProgram } from '../../process/ask-program.js';
import { print, printJson, printStderr } from '../../terminal/output.js';
import { shellWord } from '../../text/shell-word.js';
import { ruleWarnings } from '../files/client-rules.js';
import { endpointText } from '../files/haproxy-cfg.js';
import { oldestPgBouncer, tooOldPgBouncer } from '../files/pgbouncer-ini.js';
import type { Written } from './files.js';
import type { Inspection } from './inspect.js';
import type { ProxyOptions, ProxyRequest } from './options.js';

interface Item {
  readonly text: string;
  readonly details: readonly string[];
}

export interface Progress {
  readonly applied: string[];
  /** What a run with --apply would still do. */
  readonly open: Item[];
  /** What only the operator can do. */
  readonly manual: readonly Item[];
}

/** What --install has done, or would do. */
export interface InstallOutcome {
  readonly isDryRun: boolean;
  /** The local worker keeps the proxies current. */
  readonly isManaged: boolean;
  readonly changes: readonly string[];
  /** By the program's name: start, reload, restart or none. */
  readonly services: Readonly<Record<string, string>>;
  readonly warnings: readonly string[];
}

interface Result {
  readonly outcome?: InstallOutcome;
  readonly request: ProxyRequest;
  readonly found: Inspection;
  readonly written: Written;
  readonly progress: Progress;
  readonly isRegistered: boolean;
}

const versionMs = 5000;
/** Of a shell, and of the unit of PgBouncer's package. */
const usualOpenFiles = 1024;

function warningsOf({ request, found, outcome, written: { pool, copies } }: Result): readonly Item[] {
  const texts = copies.map(
    (path) =>
      `a file that was edited, or written by an older release, is kept as ${path}; to make an edit last, give it with --set, --haproxy or another option`,
  );
  if (found.omitted.length > 0)
    texts.push(
      `the read port leaves out the replicas ${found.omitted.join(', ')}; with --replicas it takes those that answer and have no delay`,
    );
  if (found.dnsNames.length > 0 && !found.isHere && request.usesDns === undefined)
    texts.push(
      `HAProxy asks DNS for ${found.dnsNames.join(', ')}; if its host has these names in /etc/hosts, give --no-dns`,
    );
  if (found.fixedNames.length > 0 && request.usesDns === undefined)
    texts.push(
      `HAProxy looks up ${found.fixedNames.join(', ')} only at its start, because of /etc/hosts or a search domain; reload it when an address changes, or give --dns`,
    );
  if (found.silent.length > 0)
    texts.push(
      `${found.silent.join(', ')} did not answer, so the files expect the other nodes' HTTP port there`,
    );
  // --install has refused both cases.
  if (pool !== null && outcome === undefined) {
    // Debian keeps the program outside an ordinary user's PATH.
    const versionOf = (program: string): string | null => askProgram(program, ['--version'], versionMs);
    const old = found.isHere
      ? tooOldPgBouncer(versionOf('pgbouncer') ?? versionOf('/usr/sbin/pgbouncer') ?? '')
      : null;
    if (old !== null)
      texts.push(
        `this host has PgBouncer ${old}, which does not start with these files: prepared statements need ${oldestPgBouncer} or newer, as in Debian 13 and the PostgreSQL project's packages`,
      );
    if (pool.openFiles > usualOpenFiles)
      texts.push(
        `PgBouncer needs ${pool.openFiles} open files for its clients and sessions, and hangs if it may open fewer; unless --install sets up its service, give that LimitNOFILE=${pool.openFiles} with: systemctl edit pgbouncer`,
      );
    const userlist = join(request.folder, 'userlist.txt');
    if (found.isHere && pool.user !== null && !succeedsAs(pool.user, 'test', ['-r', userlist]))
      texts.push(
        `PgBouncer runs as ${pool.user.name}, who cannot read ${userlist}; let that user enter the directory, or name another with --out`,
      );
  }
  if (pool !== null && found.serverCa === '' && found.clusterCa === '')
    texts.push(
      "the workers verify the servers' certificates, but the pool does not: their sslrootcert cannot be read here; run this on a node",
    );
  texts.push(...(outcome?.warnings ?? []));
  return [
    ...texts.map((text) => ({ text, details: [] })),
    ...ruleWarnings(found.facts, request.poolPort !== null).map(({ text, rules }) => ({
      text,
      details: rules,
    })),
  ];
}

/** The commands that start the programs in the foreground, and those that make them the packages' services. */
function commandsOf({
  request,
  found,
  written: { pool },
}: Result): Record<'start' | 'install', readonly string[]> {
  const [cfg, ini] = ['haproxy.cfg', 'pgbouncer.ini'].map((name) => shellWord(join(request.folder, name)));
  const start = [`haproxy -db -f ${cfg}`];
  const install = [
    `install -b -m 644 ${cfg} /etc/haproxy/haproxy.cfg && systemctl reload-or-restart haproxy`,
  ];
  if (pool !== null) {
    const limit = pool.openFiles > usualOpenFiles ? `prlimit --nofile=${pool.openFiles} ` : '';
    start.push(`${limit}pgbouncer ${pool.user === null ? '' : `-u ${pool.user.name} `}${ini}`);
    install.push(`install -b -m 644 ${ini} /etc/pgbouncer/pgbouncer.ini && systemctl restart pgbouncer`);
  }
  // Another host may have no pgkeeper.
  return {
    start,
    install: found.isHere ? [`pgkeeper proxy-config --out ${shellWord(request.folder)} --install`] : install,
  };
}

export function report(result: Result, { json, apply }: ProxyOptions): void {
  const { request, found, written, progress, isRegistered, outcome } = result;
  const at = (port: number): string => endpointText({ host: request.bind ?? found.poolHost ?? '*', port });
  const [write, read] = [at(request.writePort), at(request.readPort)];
  const pool = request.poolPort === null ? null : at(request.poolPort);
  const { start, install } = commandsOf(result);
  const warnings = warningsOf(result);
  const formatLines = ({ text, details }: Item): string => [text, ...details].join('\n      ');
  if (json === true) {
    const flat = ({ text, details }: Item): string =>
      details.length === 0 ? text : `${text}: ${details.join('; ')}`;
    const needs = [...progress.open, ...progress.manual].map(flat);
    const { files, changed } = written;
    const { applied } = progress;
    return printJson({
      files,
      changed,
      write,
      read,
      pool,
      pool_registered: isRegistered,
      start,
      applied,
      needs,
      warnings: warnings.map(flat),
      ...(outcome && {
        changes: outcome.changes,
        services: outcome.services,
        dry_run: outcome.isDryRun,
        managed: outcome.isManaged,
      }),
    });
  }
  const section = (title: string, lines: readonly string[]): void => {
    if (lines.length > 0) print(`\n${title}\n${lines.map((line) => `  ${line}`).join('\n')}`);
  };
  print(outcome === undefined ? `Wrote ${written.files.join(', ')}.` : summaryOf(result, outcome));
  section('Clients connect to:', [
    ...(pool === null
      ? []
      : [
          `${pool}  applications          the master, through the pool${isRegistered ? ', which a switchover pauses' : ''}`,
        ]),
    `${write}  ${pool === null ? 'writes and dumps     ' : 'migrations and dumps '} the master`,
    `${read}  reports               the standbys${request.balance === 'source' ? '' : '; a cancel may miss its query without --balance source'}`,
  ]);
  print(
    "\nThe servers see the proxy's address, so only --bind or a firewall limits where its clients come from.",
  );
  if (written.pool !== null) section('The pool:', poolNotes(result));
  const where = found.isHere ? '' : ` on ${request.bind}, with a copy of ${request.folder} at the same path`;
  if (outcome === undefined) {
    section(`To start${where}:`, start);
    section('Or as services, as root:', install);
    section(
      `These files have changed, so running programs must load them again, HAProxy first${written.needsPoolRestart ? '. PgBouncer needs a restart for that' : ''}:`,
      written.changed,
    );
  }
  const again =
    apply === true || outcome !== undefined
      ? 'To do this, repeat the command when that is so:'
      : 'The cluster still needs this; --apply does it:';
  section(
    again,
    progress.open.map((item) => `- ${formatLines(item)}`),
  );
  section(
    'This is left to you:',
    progress.manual.map((item) => `- ${formatLines(item)}`),
  );
  if (warnings.length > 0) printStderr('');
  for (const warning of warnings) printStderr(`warning: ${formatLines(warning)}`);
}

function summaryOf({ written }: Result, { isDryRun, isManaged, changes }: InstallOutcome): string {
  if (isDryRun) return changes.length === 0 ? 'Nothing needs to change.' : 'The result would be this.';
  const state =
    written.pool === null
      ? 'HAProxy runs, leads to the master, and starts'
      : 'HAProxy and PgBouncer run, lead to the master, and start';
  return `${changes.length === 0 ? 'Nothing has changed. ' : ''}${state} again after a crash or a boot.${isManaged ? " This host's worker keeps the files current." : ''}`;
}

function poolNotes({ request, outcome, written: { pool } }: Result): readonly string[] {
  const tls = pool?.tls;
  return [
    'is lost with its host, so run pgkeeper connect on each application host, which leads to a pool that works',
    ...(outcome === undefined
      ? [`needs PgBouncer ${oldestPgBouncer} or newer, for prepared statements`]
      : []),
    'takes password logins of ordinary roles; superusers, LISTEN and session locks need the other ports',
    ...(tls
      ? [`${tls.isRequired ? 'requires TLS, as your client rules do' : 'offers TLS'}, with ${tls.certFile}`]
      : []),
    ...(tls?.signer === 'cluster'
      ? ['can be verified by clients with the output of: pgkeeper uri --ca']
      : []),
    ...(tls?.signer === 'none'
      ? [
          "cannot be verified by clients until you run this with --apply or --install on the master's host, and then here",
        ]
      : []),
    ...(pool?.user ? [`reads its secrets in ${request.folder} as the user ${pool.user.name}`] : []),
  ];
}
