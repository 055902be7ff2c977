/** Keeps the list of the proxies' addresses current. It reads the rules only after a reload, or when the proxies change. */

import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type pg from 'pg';
import type { WithSession } from '../../jobs/scheduler.js';
import { readFileRules, readHbaServer, readMemberships } from '../../postgres/registry/hba.js';
import type { Disk } from '../../process/disk/disk.js';
import { hasCode } from '../../process/files/access.js';
import { clusterLogins } from '../../settings/hba/known-logins.js';
import { possibleRules } from '../../settings/hba/matching.js';
import { formatLocation, type Rule, ruleOfRow } from '../../settings/hba/rules.js';
import {
  type AddressList,
  addressesIn,
  addressListName,
  formatAddressList,
  nextAddressList,
  parseAddressList,
} from '../files/address-list.js';
import { lendingsOf, type ServerRules } from '../files/lending-rules.js';
import { serverRulesOf } from '../files/server-rules.js';
import type { ProxyLists } from './proxy-lists.js';

/** Outlasts a restart of HAProxy. In containers, the address soon belongs to something else. */
const forgetMs = 60_000;

export interface ProxyAddressesOptions {
  readonly nodeName: string;
  readonly dataDirectory: string;
  readonly disk: Pick<Disk, 'updateFile'>;
  readonly lists: () => ProxyLists;
}

export class ProxyAddresses {
  readonly #options: ProxyAddressesOptions;
  readonly #heardAt = new Map<string, number>();
  /** Undefined until the file was read. */
  #list: AddressList | null | undefined;
  #reloads = 0;
  /** What the list was made from. */
  #handled = '';

  constructor(options: ProxyAddressesOptions) {
    this.#options = options;
  }

  onReload(): void {
    this.#reloads += 1;
  }

  async run(withSession: WithSession): Promise<void> {
    const { dataDirectory, disk, lists } = this.#options;
    if (dataDirectory === '') return;
    const [path, now] = [join(dataDirectory, addressListName), performance.now()];
    const text = await readFile(path, 'utf8').catch((error: unknown) =>
      hasCode(error, 'ENOENT') ? null : Promise.reject(error),
    );
    if (this.#list === undefined) {
      this.#list = text === null ? null : parseAddressList(text);
      for (const address of addressesIn(parseAddressList(text ?? ''))) this.#heardAt.set(address, now);
    }
    for (const { address } of lists().running) this.#heardAt.set(address, now);
    for (const [address, at] of this.#heardAt) if (now - at > forgetMs) this.#heardAt.delete(address);
    const addresses = [...this.#heardAt.keys()].sort();
    const inputs = `${this.#reloads} ${addresses}`;
    if (inputs === this.#handled && this.#list !== null && text === formatAddressList(this.#list)) return;
    // Without a running server, the directory may be waiting for a copy.
    await withSession(async (client) => {
      const list = await this.#nextList(client, addresses);
      if (list === undefined) return;
      await disk.updateFile(path, formatAddressList(list));
      [this.#list, this.#handled] = [list, inputs];
    });
  }

  async #nextList(client: pg.Client, addresses: readonly string[]): Promise<AddressList | undefined> {
    const { rules: rows, errors } = await readFileRules(client);
    // The server has not loaded such a file.
    if (errors.length > 0) return undefined;
    const server = await serverRulesOf(rows.map((row) => ruleOfRow(row, formatLocation(row))));
    const needed = lendingsOf(server, addresses).length === 0 ? [] : await this.#neededRules(client, server);
    return nextAddressList(this.#list ?? null, server, addresses, (rule, address) =>
      needed.some((one) => one.address === address && one.rules.includes(rule)),
    );
  }

  async #neededRules(
    client: pg.Client,
    { rules, interfaces }: ServerRules,
  ): Promise<readonly { readonly address: string | null; readonly rules: readonly (Rule | null)[] }[]> {
    const server = await readHbaServer(client);
    const around = { major: server.major, memberships: await readMemberships(client), interfaces };
    return (await clusterLogins(server, this.#options.nodeName)).map((login) => ({
      address: login.address,
      rules: possibleRules(rules, login, around),
    }));
  }
}
