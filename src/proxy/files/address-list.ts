/**
 * The file in which a worker lists the addresses of the proxies that ask it for its role. The module refuses a login by
 * address alone from a guarded address (extension/src/proxy_logins.c), and the commands judge the rules by the list. Pure.
 */

import { type Rule, ruleText } from '../../settings/hba/rules.js';
import { addressRules, admitsByAddress, lendingRules, type ServerRules } from './lending-rules.js';

export const addressListName = 'pgkeeper.proxies';

export interface AddressList {
  readonly guarded: readonly string[];
  /** The module refuses nobody from these addresses. */
  readonly open: readonly string[];
  /** The rules by address that the server had before its first list. Clients may depend on them. */
  readonly inherited: readonly string[];
}

const kinds = ['guarded', 'open', 'inherited'] as const;

export function parseAddressList(text: string): AddressList {
  const of = (kind: keyof AddressList): readonly string[] =>
    text.split('\n').flatMap((line) => (line.startsWith(`${kind} `) ? line.slice(kind.length + 1) : []));
  return { guarded: of('guarded'), open: of('open'), inherited: of('inherited') };
}

export function formatAddressList(list: AddressList): string {
  return kinds.flatMap((kind) => list[kind].map((entry) => `${kind} ${entry}\n`)).join('');
}

export const addressesIn = ({ guarded, open }: AddressList): readonly string[] => [...guarded, ...open];

/**
 * `before` is null on a server without a list, as after an upgrade or an adoption. `isNeeded` tells whether workers or
 * standbys log in by that rule from that address. They must not be locked out because a proxy has started.
 */
export function nextAddressList(
  before: AddressList | null,
  server: ServerRules,
  addresses: readonly string[],
  isNeeded: (rule: Rule, address: string) => boolean,
): AddressList {
  const present = [...new Set(server.rules.filter(admitsByAddress).map(ruleText))];
  const inherited = present.filter((text) => before?.inherited.includes(text) ?? true);
  const isGuarded = (address: string): boolean => {
    const lending = lendingRules(server, address);
    if (lending.length === 0) return addressRules(server, address).length === 0;
    if (before?.guarded.includes(address) === true) return true;
    return !lending.some((rule) => inherited.includes(ruleText(rule)) || isNeeded(rule, address));
  };
  const guarded = addresses.filter(isGuarded);
  return { guarded, open: addresses.filter((one) => !guarded.includes(one)), inherited };
}
