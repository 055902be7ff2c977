/** Reads a server's rules, and looks up the host names in those that ask for no password. */

import { isIP } from 'node:net';
import type pg from 'pg';
import { readFileRules } from '../../postgres/registry/hba.js';
import { parseAddress } from '../../settings/hba/addresses.js';
import { interfacesOfHost, resolveAddresses } from '../../settings/hba/known-logins.js';
import { formatLocation, type Rule, ruleOfRow } from '../../settings/hba/rules.js';
import { admitsByAddress, type ServerRules } from './lending-rules.js';

export async function readRules(client: pg.Client): Promise<readonly Rule[]> {
  return (await readFileRules(client)).rules.map((row) => ruleOfRow(row, formatLocation(row)));
}

async function addressesOf(host: string): Promise<readonly string[]> {
  return (await resolveAddresses(host)).flatMap((one) => (one !== null && isIP(one) !== 0 ? one : []));
}

/** `host` is that of the server's conninfo. The default stands for this host. */
export async function serverRulesOf(rules: readonly Rule[], host = ''): Promise<ServerRules> {
  const given = rules
    .filter(admitsByAddress)
    .flatMap(({ from }) => (typeof from === 'string' && !/^(all|samehost|samenet)$/.test(from) ? from : []));
  const names = new Map<string, readonly string[]>();
  await Promise.all(
    [...new Set(given)].map(async (name) => {
      const found = await addressesOf(name);
      if (found.length > 0) names.set(name, found);
    }),
  );
  const [own, interfaces] = [await addressesOf(host), interfacesOfHost()];
  const isHere = own.every((one) =>
    interfaces?.some(({ address }) => address.value === parseAddress(one)?.value),
  );
  return isHere
    ? { rules, names, interfaces }
    : { rules, names: names.set('samehost', own), interfaces: null };
}
