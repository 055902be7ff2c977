/** What the master has and the target lacks: extensions, collations, archiving and other settings. Pure. */

import { parseList } from '../../../text/setting-values.js';
import type { Contents } from '../../polls/database-contents.js';
import type { MoveFacts } from '../../polls/move-facts.js';
import type { EquippedNode } from '../../polls/node-equipment.js';
import { driftingNames } from '../prerequisites/drift.js';
import { formatFirstItems, type Loss, type LossKind, lossOf } from './loss.js';

const curable = (code: string, topic: string): LossKind => ({
  code,
  topic,
  outlook: 'curable',
  handover: 'avoids',
});

const lostExtension: LossKind = { ...curable('lost-extension', 'extensions'), isFault: true };
const otherCollation: LossKind = { ...curable('other-collation', 'collations'), isFault: true };
const lostArchiving: LossKind = {
  ...curable('lost-archiving', 'archive_mode'),
  hasOwnCheck: true,
  isFault: true,
};
const lostLibrary: LossKind = { ...curable('lost-library', 'shared_preload_libraries'), hasOwnCheck: true };
/** A difference may be intended, so it must not outweigh the priorities. */
const otherSettings: LossKind = {
  ...curable('other-settings', 'settings'),
  handover: 'ignores',
  hasOwnCheck: true,
};

/** `master` is null if it does not answer. */
export function equipmentLosses(
  master: EquippedNode | null,
  target: EquippedNode,
  contents: Contents | null,
): readonly Loss[] {
  const extensions = extensionLosses(master, target, contents);
  if (master === null) return extensions;
  return [...extensions, ...collationLosses(master, target), ...settingLosses(master, target)];
}

function extensionLosses(
  master: EquippedNode | null,
  { name, extensions }: EquippedNode,
  contents: Contents | null,
): readonly Loss[] {
  const used = new Set(contents?.databases.flatMap((database) => database.extensions));
  const missing = [...used].filter(
    (one) => extensions?.includes(one) === false && master?.extensions?.includes(one) !== false,
  );
  if (missing.length === 0) return [];
  const text = `${name} lacks the files of extensions that are in use, so their functions would fail after its promotion: ${formatFirstItems(missing)}`;
  return [lossOf(lostExtension, name, { text, fix: `install their packages on ${name}` })];
}

const collationFix =
  'give all nodes the same C library and ICU; or run REINDEX right after the change of master';

function collationLosses(master: EquippedNode, { name, collations }: EquippedNode): readonly Loss[] {
  const differing = Object.entries(master.collations).flatMap(([database, version]) => {
    // The target has not replayed the database yet, or the error of its poll is reported.
    const own = collations[database];
    return own === undefined || own === version ? [] : [`"${database}" (${own}, not ${version})`];
  });
  if (differing.length === 0) return [];
  const text = `${name} has another version of the collation library than ${master.name}, so indexes on text may miss rows there, in these databases: ${formatFirstItems(differing)}`;
  return [lossOf(otherCollation, name, { text, fix: collationFix })];
}

/** The collations of columns and indexes. `check` has a finding of its own for those that have changed on the master. */
export function namedCollationLosses(
  { cluster, contentsByNode }: MoveFacts,
  target: string,
): readonly Loss[] {
  const changedOn = (node: string | null): readonly string[] =>
    (contentsByNode?.get(node ?? '')?.databases ?? []).flatMap(({ name, changedCollations = [] }) =>
      changedCollations.map((collation) => `${collation} in "${name}"`),
    );
  const onMaster = changedOn(cluster.registry.master);
  const changed = changedOn(target).filter((one) => !onMaster.includes(one));
  if (changed.length === 0) return [];
  const text = `${target} has other versions of collations than their indexes were built with, so these may miss rows there: ${formatFirstItems(changed)}`;
  return [lossOf(otherCollation, target, { text, fix: collationFix })];
}

function valueIn({ values }: EquippedNode, name: string): string {
  return values[name]?.value ?? '';
}

function archives(node: EquippedNode): boolean {
  const hasMeans = valueIn(node, 'archive_command') !== '' || valueIn(node, 'archive_library') !== '';
  return hasMeans && valueIn(node, 'archive_mode') !== 'off';
}

/** The gate has a finding of its own. */
function librariesOf(node: EquippedNode): readonly string[] {
  return parseList(valueIn(node, 'shared_preload_libraries'))
    .map((entry) => entry.replace(/^.*\/|\.so$/g, ''))
    .filter((library) => library !== '' && library !== 'pg_keeper');
}

function settingLosses(master: EquippedNode, target: EquippedNode): readonly Loss[] {
  const { name } = target;
  const fix = 'pgkeeper check shows the values, and how to give every node the same';
  const stopsArchiving = archives(master) && !archives(target);
  const libraries = librariesOf(master).filter((library) => !librariesOf(target).includes(library));
  const isNamedAbove = (setting: string): boolean =>
    setting === 'shared_preload_libraries' || (stopsArchiving && setting.startsWith('archive_'));
  // The operator has changed a pending setting on purpose, and `status` shows it.
  const isPending = (setting: string): boolean =>
    [master, target].some(({ values }) => values[setting]?.pendingRestart === true);
  const others = driftingNames(
    [master, target].map((node) => ({ name: node.name, valuesInForce: node.values })),
  ).filter((setting) => !isNamedAbove(setting) && !isPending(setting));
  const found: Loss[] = [];
  const add = (kind: LossKind, text: string): void => void found.push(lossOf(kind, name, { text, fix }));
  if (stopsArchiving)
    add(lostArchiving, `WAL archiving would stop: ${master.name} archives, and ${name} is not set up for it`);
  if (libraries.length > 0)
    add(
      lostLibrary,
      `${name} does not preload libraries that ${master.name} does: ${formatFirstItems(libraries)}`,
    );
  if (others.length > 0)
    add(
      otherSettings,
      `these settings would change with a promotion of ${name}: ${formatFirstItems(others)}`,
    );
  return found;
}
