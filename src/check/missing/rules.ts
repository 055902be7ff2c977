/** Finds a pg_hba.conf that would lock out the workers or the standbys. The server may not have loaded it yet. */

import { existsSync } from 'node:fs';
import { userInfo } from 'node:os';
import type pg from 'pg';
import { type Finding, faultAbout } from '../../cluster/diagnosis/finding.js';
import { keywordOf } from '../../core/formats/conninfo.js';
import { ownerFor } from '../../host/machine/owner.js';
import { readFileRules, readHbaServer, readMemberships } from '../../postgres/registry/hba.js';
import { readDataDirectory } from '../../process/data-directory.js';
import { ruleFilePath } from '../../process/start-configuration.js';
import { clusterLogins, interfacesOfHost } from '../../settings/hba/known-logins.js';
import { type KnownLogin, loginText } from '../../settings/hba/lockouts.js';
import { admits, possibleRules, type Transport } from '../../settings/hba/matching.js';
import { formatLocation, type Rule, ruleOfRow } from '../../settings/hba/rules.js';
import { wordOf } from '../../text/authentication-lines.js';

const byNetwork: readonly Transport[] = ['plain', 'tls', 'gss'];

export async function ruleFindings(
  client: pg.Client,
  node: string,
  dataDirectory: string,
): Promise<readonly Finding[]> {
  const directory = readDataDirectory(dataDirectory);
  // The check of the next start reports a missing file and a faulty line.
  if (!existsSync(ruleFilePath(directory, 'hba_file', 'pg_hba.conf'))) return [];
  const { rules: rows, errors } = await readFileRules(client);
  if (errors.length > 0) return [];
  const rules = rows.map((row) => ruleOfRow(row, formatLocation(row)));
  return [
    ...(await lockoutFindings(client, node, rules, ownerFor(dataDirectory).name)),
    ...mapFindings(node, rules, ruleFilePath(directory, 'ident_file', 'pg_ident.conf')),
  ];
}

const hasMap = ({ options }: Rule): boolean => options.some((option) => option.startsWith('map='));

function mapFindings(node: string, rules: readonly Rule[], identFile: string): readonly Finding[] {
  const rule = rules.find(hasMap);
  if (rule === undefined || existsSync(identFile)) return [];
  const text = `${identFile} is missing, so ${rule.place} admits nobody after the next reload`;
  return [faultAbout(node, 'pg_ident.conf', text, 'copy that file from another node')];
}

/** Only a certain lockout counts. A node may connect from another address than its registered one. */
async function lockoutFindings(
  client: pg.Client,
  node: string,
  rules: readonly Rule[],
  owner: string,
): Promise<readonly Finding[]> {
  const server = await readHbaServer(client);
  const own = server.members.find(({ name }) => name === node);
  if (own === undefined || server.members.length < 2) return [];
  const role = keywordOf(own.conninfo, 'user') ?? server.user;
  const around = {
    major: server.major,
    memberships: await readMemberships(client),
    interfaces: interfacesOfHost(),
  };
  const passes = (rule: Rule | null, { user }: KnownLogin): boolean =>
    admits(rule) && (rule.method !== 'peer' || hasMap(rule) || [owner, userInfo().username].includes(user));
  const isRefused = (login: KnownLogin): boolean =>
    !(login.address === null ? [login.transport] : byNetwork).some((transport) =>
      possibleRules(rules, { ...login, transport }, around).some((rule) => passes(rule, login)),
    );
  const logins = await clusterLogins(server, node);
  const isConnected = (login: KnownLogin): boolean =>
    server.clients.some(
      ({ isOfCluster, user, database, address }) =>
        isOfCluster && user === login.user && database === login.database && address === login.address,
    );
  const streams = logins.filter(({ database }) => database === null);
  const first =
    logins.find((one) => one.user === role && isConnected(one) && isRefused(one)) ??
    (streams.every(isRefused) ? streams.find(({ address }) => address !== null) : undefined);
  if (first === undefined) return [];
  // The lines also admit the logins that are not open now, such as those of commands and of a node that is away.
  const refused = logins.filter((one) => (one.user === role || streams.includes(one)) && isRefused(one));
  const text = `pg_hba.conf has no rule that admits ${loginText(first)}, which the cluster needs`;
  const fix = [
    `put pgkeeper's block back at the top of ${server.hbaFile}, also in the configuration manager's copy of that file, and reload. These lines serve too:`,
    ...new Set(refused.map(lineFor)),
  ];
  return [faultAbout(node, "workers' rules", text, fix.join('\n'))];
}

function lineFor({ user, database, address, transport }: KnownLogin): string {
  const names = `${database === null ? 'replication' : 'all'} ${wordOf(user)}`;
  if (address === null) return `local ${names} scram-sha-256`;
  const from = address.includes(':') ? `${address}/128` : address.replace(/^[\d.]+$/, '$&/32');
  return `${transport === 'tls' ? 'hostssl' : 'host'} ${names} ${from} scram-sha-256`;
}
