/** The lines of pg_hba.conf that `init` writes and that `join` writes if it may not read the master's file. */
import type pg from 'pg';
import { canReadHba, type HbaRule, readFileRules, readStoredRules } from '../../postgres/registry/hba.js';
import { textOfBytes } from '../../process/raw-text.js';
import { parseSharedRules, type Rule, ruleOfRow, ruleText } from '../../settings/hba/rules.js';
import { type SharedRules, withSharedBlock } from '../../settings/hba/shared-block.js';
import { nameFieldsOf, wordOf } from '../../text/authentication-lines.js';
import { withBlock } from './marked-block.js';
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
  const [keys, wanted] = [rules.map((row) => keyOf(ruleOfRow(row, ''))), parseSharedRules(text).map(keyOf)];
  const at = keys.findIndex((_, start) => wanted.every((key, index) => keys[start + index] === key));
  return at < 0 ? rules : rules.toSpliced(at, wanted.length);
}

/** The length of the prefix, or null for a mask with gaps. */
function prefixOf(netmask: string): number | null {
  const [separator, radix, width] = netmask.includes(':') ? [':', 16, 16] : ['.', 10, 8];
  const bits = netmask
    .split(separator)
    .map((part) => (Number.parseInt(part, radix) || 0).toString(2).padStart(width, '0'))
    .join('');
  return /^(1*)0*$/.exec(bits)?.[1]?.length ?? null;
}

/**
 * Whether pg_hba_file_rules shows all of this rule. It hides quotes, and some options of the methods that have
 * any. `keywordNames` are the roles and databases whose names mean something else without quotes.
 */
export function isShownInFull(rule: HbaRule, keywordNames: readonly string[]): boolean {
  return (
    /^(trust|reject|scram-sha-256|md5|password|peer|ident)$/.test(rule.auth_method) &&
    (rule.options ?? []).every((option) => option.startsWith('map=')) &&
    ![...rule.database, ...rule.user_name].some((name) => keywordNames.includes(name))
  );
}

/** For a rule that is shown in full. */
export function formatLine({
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
  const maps = (options ?? []).map((option) => `map=${wordOf(option.slice('map='.length))}`);
  return [type, nameFieldsOf(database, user_name), ...place, auth_method, ...maps]
    .filter((word) => word !== null)
    .join(' ');
}

/** A file with the master's rules. Those of the workers' role and the shared ones are in their blocks. */
export function textOfRules({ own, shared }: MasterRules, role: string): string {
  // Only the leading rules can be moved into the block without a change of order.
  const leading = own.findIndex(({ user_name }) => user_name.length !== 1 || user_name[0] !== role);
  const count = leading < 0 ? own.length : leading;
  const others = [
    '# The rules of the master, taken over when this node joined.',
    ...own.slice(count).map(formatLine),
  ];
  const text = withBlock(others.join('\n'), own.slice(0, count).map(formatLine), 'top');
  return shared === null ? text : withSharedBlock(text, shared);
}
