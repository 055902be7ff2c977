/** Finds out whether workers and standbys could still log in after a change of the server's TLS settings. */
import type pg from 'pg';
import { isSocketHost } from '../../core/formats/conninfo-rules.js';
import { type Keywords, resolveKeywords, targetIn } from '../../postgres/client/connection-parameters.js';
import { readFileRules, readHbaServer, readMemberships } from '../../postgres/registry/hba.js';
import { clusterLogins, interfacesOfHost } from '../hba/known-logins.js';
import { lockoutOf } from '../hba/lockouts.js';
import { type Rule, ruleOfRow } from '../hba/rules.js';
import { isOn, type Transition } from './needs.js';
import { handshakeFailure } from './tls-handshake.js';

export interface TlsNode {
  readonly client: pg.Client;
  readonly name: string;
  /** How the worker reaches its own server. */
  readonly ownConninfo: string;
  readonly dataDirectory: string;
}

/** None for a conninfo that never uses TLS, or that cannot be read on this host. */
function tlsClientsOf(conninfo: string): readonly Keywords[] {
  try {
    const found = resolveKeywords(conninfo);
    const isPlain = isSocketHost(targetIn(found).host) || found.get('sslmode') === 'disable';
    return conninfo === '' || isPlain ? [] : [found];
  } catch {
    return [];
  }
}

/** The keyword by which a conninfo refuses a session without TLS, or null. */
function demandIn(conninfo: string): string | null {
  const [found] = tlsClientsOf(conninfo);
  const name = ['sslmode', 'channel_binding'].find((one) => /^(require|verify)/.test(found?.get(one) ?? ''));
  return name === undefined ? null : `${name}=${found?.get(name)}`;
}

export const changesTls = ({ changed }: Transition): boolean =>
  changed.some((name) => /^ssl(_|$)/.test(name));

/** What the change does to the TLS of these conninfos, which lead to this server. Null if it keeps working. */
export async function findTlsLoss(
  { now, next }: Transition,
  conninfos: readonly string[],
  dataDirectory: string,
): Promise<string | null> {
  if (!isOn(next, 'ssl')) return isOn(now, 'ssl') ? 'ssl would be off' : null;
  for (const client of conninfos.flatMap(tlsClientsOf)) {
    const failure = await handshakeFailure(client, next, dataDirectory);
    // The server may have another TLS library. So a failure counts only if the present settings pass.
    if (failure !== null && !(isOn(now, 'ssl') && (await handshakeFailure(client, now, dataDirectory))))
      return `the workers' TLS handshake would fail (${failure})`;
  }
  return null;
}

/** `conninfos` are by what a message calls them. */
export function tlsDemands(loss: string, conninfos: Readonly<Record<string, string>>): readonly string[] {
  const [first] = Object.entries(conninfos).flatMap(([what, conninfo]) => {
    const demand = demandIn(conninfo);
    return demand === null ? [] : [`${what} has ${demand}`];
  });
  return first === undefined
    ? []
    : [`${loss}, but ${first}, so the nodes could not reach each other; see docs/tls.md`];
}

const needsCertificate = ({ method, options }: Rule): boolean =>
  method === 'cert' || options.some((option) => option.startsWith('clientcert='));

export async function tlsProblems(transition: Transition, node: TlsNode): Promise<readonly string[]> {
  if (!changesTls(transition)) return [];
  const { client, name, ownConninfo } = node;
  const server = await readHbaServer(client);
  const registered = server.members.find((member) => member.name === name)?.conninfo ?? '';
  const loss = await findTlsLoss(transition, [registered, ownConninfo], node.dataDirectory);
  const losesRoots = Boolean(transition.now.get('ssl_ca_file')) && !transition.next.get('ssl_ca_file');
  if (loss === null && !losesRoots) return [];
  const conninfos = {
    ...Object.fromEntries(server.members.map((one) => [`the conninfo of ${one.name}`, one.conninfo])),
    'pg_keeper.conninfo': ownConninfo,
    primary_conninfo: server.primaryConninfo,
  };
  const demands = loss === null ? [] : tlsDemands(loss, conninfos);
  if (demands.length > 0) return demands;
  const { rules } = await readFileRules(client);
  const before = rules.map((row) => ruleOfRow(row, `line ${row.line} of pg_hba.conf`));
  const after = before.flatMap((rule): readonly Rule[] => {
    if (loss === null) return [needsCertificate(rule) ? { ...rule, method: 'reject' } : rule];
    // A client that falls back to a session without TLS meets the other type of rules.
    return rule.type === 'hostssl' ? [] : [rule.type === 'hostnossl' ? { ...rule, type: 'host' } : rule];
  });
  const memberships = await readMemberships(client);
  const around = { major: server.major, memberships, interfaces: interfacesOfHost() };
  const isLockedOut = (await clusterLogins(server, name)).some(
    (login) => login.transport === 'tls' && lockoutOf(login, before, after, around) !== null,
  );
  if (!isLockedOut) return [];
  return [
    loss === null
      ? 'ssl_ca_file would be empty, but pg_hba.conf demands a certificate from the workers or the standbys'
      : `${loss}, but pg_hba.conf admits the workers or the standbys only with TLS; change those rules first`,
  ];
}
