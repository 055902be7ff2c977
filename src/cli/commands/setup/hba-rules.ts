/** The lines of pg_hba.conf that `init` writes and that `join` takes over from the master. */
import type pg from 'pg';
import { canReadHba, type HbaRule, readFileRules, readStoredRules } from '../../../postgres/registry/hba.js';
import { textOfBytes } from '../../../process/raw-text.js';
import { type Rule, ruleOfRow, ruleText, sharedRulesOf } from '../../../settings/hba/rules.js';
import { type SharedRules, withoutSharedBlock, withSharedBlock } from '../../../settings/hba/shared-block.js';
import { withBlock, withoutBlock } from './marked-block.js';
import { workerRole } from './password.js';

export function workerRules(networks: readonly string[], hasTls: boolean): readonly string[] {
  const type = hasTls ? 'hostssl' : 'host';
  const databases = ['all', 'replication'];
  return [
    `local all ${workerRole} scram-sha-256`,
    ...networks.flatMap((network) =>
      databases.map((one) => `${type} ${one} ${workerRole} ${network} scram-sha-256`),
    ),
  ];
}

/** The file of a new server: its owner by the socket, and clients with a password. */
export function newServerRules(networks: readonly string[]): string {
  const places = new Set(['127.0.0.1/32', '::1/128', ...networks]);
  return ['local all all peer', ...[...places].map((one) => `host all all ${one} scram-sha-256`), ''].join(
    '\n',
  );
}

export interface MasterRules {
  /** The master's rules outside its shared block. */
  readonly own: readonly HbaRule[];
  /** The rules of `pgkeeper hba`, or null. */
  readonly shared: SharedRules | null;
}

export async function readRules(client: pg.Client): Promise<MasterRules> {
  const { rules } = await readFileRules(client);
  const stored = (await canReadHba(client)) ? await readStoredRules(client, 'current') : null;
  if (stored === null) return { own: rules, shared: null };
  const text = textOfBytes(stored.rules);
  return { own: withoutShared(rules, text), shared: { text, setAt: stored.setAt } };
}

/**
 * A shared rule must not become a line of the new node's own, because no later change could revoke it there.
 * The workers' role cannot read a pg_hba.conf under /etc, so the block is found by its rules, not by its marks.
 */
export function withoutShared(rules: readonly HbaRule[], text: string): readonly HbaRule[] {
  // The server may spell an address in another way.
  const keyOf = ({ from, ...rule }: Rule): string =>
    ruleText({
      ...rule,
      from: from === null || typeof from === 'string' ? from : `${from.value}/${from.mask}`,
    });
  const [keys, wanted] = [rules.map((row) => keyOf(ruleOfRow(row, ''))), sharedRulesOf(text).map(keyOf)];
  const at = keys.findIndex((_, start) => wanted.every((key, index) => keys[start + index] === key));
  return at < 0 ? rules : rules.toSpliced(at, wanted.length);
}

const quoted = (word: string): string =>
  /^[^\s,"#@]+$/.test(word) ? word : `"${word.replaceAll('"', '""')}"`;

/** The length of the prefix, or null for a mask with gaps. */
function prefixOf(netmask: string): number | null {
  const [separator, radix, width] = netmask.includes(':') ? [':', 16, 16] : ['.', 10, 8];
  const bits = netmask
    .split(separator)
    .map((part) => (Number.parseInt(part, radix) || 0).toString(2).padStart(width, '0'))
    .join('');
  return /^(1*)0*$/.exec(bits)?.[1]?.length ?? null;
}

export function lineOf({
  type,
  database,
  user_name,
  address,
  netmask,
  auth_method,
  options,
}: HbaRule): string {
  const prefix = netmask === null ? null : prefixOf(netmask);
  const place = prefix === null ? [address, netmask] : [`${address}/${prefix}`];
  const lists = [database, user_name].map((names) => names.map(quoted).join(','));
  // The view shows a scope that is no option, and true where the file must have 1.
  const written = (options ?? [])
    .filter((option) => !option.startsWith('ldapscope='))
    .map((option) => option.replace(/^(ldaptls|include_realm)=true$/, '$1=1'));
  const own = written.map((option) => option.replace(/=(.*)$/s, (_, value: string) => `=${quoted(value)}`));
  return [type, ...lists, ...place, auth_method, ...own].filter((word) => word !== null).join(' ');
}

function rulesIn(text: string): readonly string[] {
  return text.split('\n').map((line) =>
    line
      .replace(/\s#.*$/, '')
      .trim()
      .split(/\s+/)
      .join(' '),
  );
}

/**
 * The rules of the workers' role go into the marked block. If any of the master's other rules is missing,
 * all of them are put on top in the master's order, because the first match decides.
 */
function withOwnRules(master: readonly HbaRule[], role: string, text: string): string {
  const isWorkers = ({ user_name }: HbaRule): boolean => user_name.length === 1 && user_name[0] === role;
  // Only the leading rules can be moved into the block without a change of order.
  const leading = master.findIndex((rule) => !isWorkers(rule));
  const count = leading < 0 ? master.length : leading;
  const [own, others] = [master.slice(0, count).map(lineOf), master.slice(count).map(lineOf)];
  const rest = withoutBlock(text, () => false);
  const present = new Set(rulesIn(rest));
  const taken = others.every((line) => present.has(line))
    ? ''
    : `# The rules of the master, taken over when this node joined.\n${others.join('\n')}\n\n`;
  return withBlock(taken + rest, own, 'top');
}

/** Gives a file the rules of the master, with the shared ones in their block. */
export function withRulesOf({ own, shared }: MasterRules, role: string, text: string): string {
  if (shared === null) return withOwnRules(own, role, text);
  return withSharedBlock(withOwnRules(own, role, withoutSharedBlock(text)), shared);
}
