/** The databases that a node cannot serve, and what could not be verified there. Pure. */

import type { Contents, DatabaseFault } from '../../polls/database-contents.js';
import type { Part } from '../../polls/database-probes.js';
import type { MoveFacts } from '../../polls/move-facts.js';
import { isUnexpected, type UnreadFact } from '../../polls/read-failure.js';
import { type Advice, about, type Finding, faultAbout, problemOf } from '../finding.js';
import { unreadAdvice, unreadFinding } from '../unread.js';
import { formatFirstItems, type Loss, type LossKind, lossOf } from './loss.js';

const unusable: LossKind = {
  code: 'unusable-database',
  topic: 'databases',
  outlook: 'curable',
  handover: 'avoids',
  hasOwnCheck: true,
};
const unverified: LossKind = { ...unusable, code: 'unverified', topic: 'unverified' };

const fixes: Readonly<Record<Part['kind'] | 'database', string>> = {
  database:
    'give that host the locale, library or files that the error names; a new locale may need a restart',
  locale: 'install it there, and restart that server',
  collation: 'install its locale there, and restart that server',
  library: 'install the same package on every node, or drop the functions that need it',
  dictionary: 'give every node its files',
  tablespace:
    "mount its volume there, and give the server's user access; if the files are lost, rebuild that node",
};

/** One error, with all the databases that have it. */
interface MergedFault extends DatabaseFault {
  readonly what: string;
}

function merge(faults: readonly DatabaseFault[]): readonly MergedFault[] {
  const groups = new Map<string, { readonly first: DatabaseFault; readonly names: string[] }>();
  for (const fault of faults) {
    const key = JSON.stringify([fault.part, fault.error]);
    const group = groups.get(key) ?? { first: fault, names: [] };
    group.names.push(`"${fault.name}"`);
    groups.set(key, group);
  }
  return [...groups.values()].map(({ first, names }) => {
    const part = first.part === undefined ? '' : `the ${first.part.kind} "${first.part.name}" of `;
    return { ...first, what: `${part}the database${names.length > 1 ? 's' : ''} ${formatFirstItems(names)}` };
  });
}

function brokenIn(contents: Contents | undefined): readonly MergedFault[] {
  const faults = [...(contents?.unread ?? []), ...(contents?.faults ?? [])];
  return merge(faults.filter(({ cause }) => cause === 'broken'));
}

function brokenAdvice(node: string, { what, error, part }: MergedFault): Advice {
  return { text: `${what} cannot be used on ${node}: ${error}`, fix: fixes[part?.kind ?? 'database'] };
}

/** lost-contents.ts names the databases that were not searched at all. */
function unreadFacts({
  contents,
  contentsByNode = new Map(),
  unread = [],
}: MoveFacts): readonly UnreadFact[] {
  const isNamed = ({ name, cause }: DatabaseFault): boolean =>
    contents?.unread.some((one) => one.name === name && one.cause === cause) === true;
  const ofDatabases = [...contentsByNode].flatMap(([node, own]) => {
    const faults = [...own.unread.filter((one) => !isNamed(one)), ...(own.faults ?? [])];
    return merge(faults.filter(({ cause }) => cause !== 'broken')).map((one) => ({ ...one, node }));
  });
  return [...unread, ...ofDatabases];
}

export function unverifiedLosses(facts: readonly UnreadFact[]): readonly Loss[] {
  return facts.filter(isUnexpected).map((fact) => lossOf(unverified, fact.node, unreadAdvice(fact)));
}

/** What is unknown on the master could not be compared with the target. */
export function databaseLosses(facts: MoveFacts, target: string): readonly Loss[] {
  const compared = [facts.cluster.registry.master, target];
  return [
    ...brokenIn(facts.contentsByNode?.get(target)).map((one) =>
      lossOf(unusable, target, brokenAdvice(target, one)),
    ),
    ...unverifiedLosses(unreadFacts(facts).filter(({ node }) => compared.includes(node))),
  ];
}

/** For `check`. A library or dictionary that works on no node may be a leftover that nobody uses. */
export function databaseFindings(facts: MoveFacts, master: string | null): readonly Finding[] {
  const nodes = [...(facts.contentsByNode ?? [])];
  const mayBeUnused = ({ name, part }: DatabaseFault): boolean =>
    (part?.kind === 'library' || part?.kind === 'dictionary') &&
    nodes.every(([, { unread, faults = [] }]) => [...unread, ...faults].some((one) => one.name === name));
  const broken = nodes.flatMap(([node, contents]) =>
    brokenIn(contents).map((fault) => {
      const { text, fix } = brokenAdvice(node, fault);
      if (mayBeUnused(fault)) return about('warning', node, 'databases', text, fix);
      return node === master
        ? problemOf('none', node, 'databases', text, fix)
        : faultAbout(node, 'databases', text, fix);
    }),
  );
  return [...broken, ...unreadFacts(facts).map(unreadFinding)];
}
