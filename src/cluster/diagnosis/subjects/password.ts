/** An open change of the workers' password, and the logins that it would leave behind. Pure. */
import pg from 'pg';
import { keywordOf, maskConninfo, withKeywords } from '../../../core/formats/conninfo.js';
import type { PasswordOverride, PasswordReport } from '../../../postgres/reports/password-report.js';
import { answered, type ClusterPoll, type NodePoll } from '../../polls/cluster-poll.js';
import { type Advice, condition, type Finding, findingOf, nodeFinding } from '../finding.js';

const changeOpen = condition('password-change-open', 'warning', 'password', 'none');
const overridden = condition('password-overridden', 'warning', 'password', 'none', ['check']);

export interface WorkersLogin {
  readonly role: string;
  readonly passfile: string;
}

/** The nodes and replicas. A witness has a role of its own. */
export function serversWithRole({ nodes, replicas = [] }: ClusterPoll): readonly NodePoll[] {
  return [...nodes, ...replicas].filter(({ voter }) => voter.kind === 'node');
}

export function passwordReportOf(server: NodePoll): PasswordReport | null {
  const report = answered(server)?.passwordChange ?? null;
  return report === 'no-details' ? null : report;
}

export function passwordFindings(cluster: ClusterPoll): readonly Finding[] {
  const servers = serversWithRole(cluster);
  const conninfo = servers.find(({ voter }) => voter.name === cluster.registry.master)?.voter.conninfo ?? '';
  const [role, passfile] = [keywordOf(conninfo, 'user'), keywordOf(conninfo, 'passfile')];
  return [
    ...openChangeFindings(cluster),
    ...(role && passfile ? overrideFindings(cluster, { role, passfile }) : []),
  ];
}

function openChangeFindings(cluster: ClusterPoll): readonly Finding[] {
  const prepared = serversWithRole(cluster).filter((one) => answered(one)?.passwordChange);
  if (prepared.length === 0) return [];
  const waiting = new Set(prepared.flatMap((one) => passwordReportOf(one)?.waiting ?? []));
  if (waiting.size > 0)
    return [...waiting].map((name) =>
      nodeFinding(changeOpen, name, 'keeps the password change open', waitingAdvice(cluster, name)),
    );
  const names = prepared.map(({ voter }) => voter.name).join(', ');
  const fix =
    'run pgkeeper password prepare on every host, and then pgkeeper password apply on the master; to cancel, prepare the present password';
  return [findingOf(changeOpen, null, `a password change is open: it is prepared on ${names}`, fix)];
}

/** How a server that does not accept the new password gets it. */
export function waitingAdvice({ nodes, replicas = [] }: ClusterPoll, name: string): string {
  const server = [...nodes, ...replicas].find(({ voter }) => voter.name === name);
  if (server?.voter.kind === 'witness')
    return 'a witness has its own role, so set the new password there with ALTER ROLE';
  if (answered(server) === null) return 'it does not answer, so bring it back or remove it';
  return 'it gets the new password when it replays the change, which a delay or a paused replay postpones';
}

/** The logins that do not take their password from the workers' file. One that has `next` already is left out. */
export function overrideFindings(
  cluster: ClusterPoll,
  { role, passfile }: WorkersLogin,
  next?: string,
): readonly Finding[] {
  const servers = serversWithRole(cluster);
  // Only a worker can tell what the files on its host give to a conninfo without a password.
  const bypasses = (conninfo: string, place: PasswordOverride, hosts: readonly NodePoll[]): boolean => {
    const [user, password] = [keywordOf(conninfo, 'user'), keywordOf(conninfo, 'password')];
    if (user === role && password) return password !== next;
    if (user !== undefined && user !== role) return false;
    if (!password && keywordOf(conninfo, 'passfile') === passfile && !keywordOf(conninfo, 'service'))
      return false;
    if (user === role && keywordOf(conninfo, 'passfile') && keywordOf(conninfo, 'passfile') !== passfile)
      return true;
    return hosts.some((host) =>
      answered(host)?.passwordChange === 'no-details'
        ? user === role
        : passwordReportOf(host)?.overrides.includes(place),
    );
  };
  const fixOf = (conninfo: string, where: string, sql: (literal: string) => string): string => {
    const corrected = withKeywords(conninfo, { password: null, passfile });
    // No statement can correct a service file, and other secrets must not be printed.
    return keywordOf(conninfo, 'service') === undefined && maskConninfo(corrected) === corrected
      ? `as a superuser on ${where}:\n${sql(pg.escapeLiteral(corrected))}`
      : `remove the password from it and from its service, and give it passfile=${passfile}`;
  };
  return servers.flatMap((server) => {
    const { name, conninfo } = server.voter;
    const upstream = answered(server)?.observation.primaryConninfo ?? '';
    const table = cluster.nodes.includes(server) ? 'node_info' : 'replica_info';
    const places = (passwordReportOf(server)?.overrides ?? []).flatMap((one) => hostAdvice[one] ?? []);
    if (bypasses(upstream, 'primary-conninfo', [server]))
      places.push({
        text: 'its primary_conninfo',
        fix: fixOf(
          upstream,
          name,
          (value) => `ALTER SYSTEM SET primary_conninfo = ${value};\nSELECT pg_reload_conf();`,
        ),
      });
    if (bypasses(conninfo, 'registry', servers))
      places.push({
        text: 'its registered conninfo',
        fix: fixOf(
          conninfo,
          'the master',
          (value) =>
            `UPDATE pgkeeper.${table} SET conninfo = ${value} WHERE name = ${pg.escapeLiteral(name)};`,
        ),
      });
    return places.map(({ text, fix }) =>
      nodeFinding(
        overridden,
        name,
        `would keep the old password after a change: ${text} bypasses the password file`,
        fix,
      ),
    );
  });
}

const hostAdvice: Partial<Record<PasswordOverride, Advice>> = {
  'worker-conninfo': {
    text: "its worker's conninfo",
    fix: 'remove the password from pg_keeper.conninfo, or from the flag, variable or service that replaces it, and restart that worker',
  },
  'worker-environment': {
    text: "PGPASSWORD in its worker's environment",
    fix: 'remove that variable, and restart that worker',
  },
  'server-environment': {
    text: "PGPASSWORD in its server's environment",
    fix: 'remove that variable, and restart that server',
  },
};
