/** Decides whether this host may use the repository, and what its file gets. */
import { availableParallelism } from 'node:os';
import { refused } from '../../terminal/exit-codes.js';
import { type HostConfig, wholeText } from './config-file.js';
import {
  type Content,
  defaultRetention,
  formatConfig,
  leadsTo,
  linesOf,
  type Options,
  optionsOf,
  originOf,
  type Place,
  parseConfig,
  repositoryHostPrefix,
  retentionIn,
  stanza,
} from './config-text.js';
import type { NodeFacts } from './nodes.js';
import {
  firstSoundBlocks,
  isPlaceOption,
  isPortable,
  type Line,
  linesIn,
  recommendedLines,
  refuseRepeated,
  refuseUnsupported,
  withFurther,
} from './own-options.js';
import type { RepositoryState } from './pgbackrest.js';
import { endpointOption, normalEndpoint, parseS3Url } from './s3-options.js';
import { archives } from './settings.js';

export const reuseFlag = '--reuse-repository';

export interface Situation {
  readonly place: Place;
  /** The options for S3. They may have a retention. */
  readonly storage?: Options;
  readonly config: HostConfig;
  readonly state: RepositoryState;
  /** Of pgBackRest 2 on this host. */
  readonly release: number;
  /** The retention that the repository has recorded. */
  readonly recorded: readonly string[] | null;
  /** The nodes that answer, the master first. Null if this host is no node. */
  readonly nodes: readonly NodeFacts[] | null;
}

export interface FilePlan {
  /** Null if the file stays. */
  readonly text: string | null;
  readonly retention: readonly string[];
  readonly notes: readonly string[];
}

export const isSetUp = ({ config, dataDirectory }: NodeFacts, repository: string): boolean =>
  leadsTo(wholeText(config), repository, dataDirectory);

export const isUsersConfig = ({ text, additions }: HostConfig): boolean =>
  additions.length > 0 || originOf(text) === 'edited';

/** The user's file is kept, and must lead to the same place. `given` are the options of the flags for S3. */
export function refuseOtherConfig(
  config: HostConfig,
  { repository, dataDirectory }: Place,
  given: Options = new Map(),
): void {
  if (!isUsersConfig(config)) return;
  const [own, options] = [parseConfig(wholeText(config)), optionsOf(wholeText(config))];
  const isSame = (name: string, value: string): boolean =>
    value === (name === endpointOption ? normalEndpoint(options.get(name) ?? '') : options.get(name));
  const ofPlace = repository.startsWith('s3:')
    ? parseS3Url(repository)
    : new Map([['repo1-path', repository]]);
  const differing = [...given].filter(([name, value]) => !ofPlace.has(name) && !isSame(name, value));
  const hints = [
    ...(own.repository === repository
      ? []
      : [
          `For ${repository}, make ${linesOf(ofPlace).join(', ')} the first repository in [global] of ${config.path}.`,
          ...(own.repository === ''
            ? []
            : [`For ${own.repository}, which that file names, leave out --repository.`]),
        ]),
    ...(own.dataDirectory === dataDirectory
      ? []
      : [`Put pg1-path=${dataDirectory} into [${stanza}] of ${config.path}.`]),
    ...(differing.length === 0
      ? []
      : [`Put your ${differing.map(([name]) => name).join(', ')} into that file, or leave them out here.`]),
  ];
  if (hints.length === 0) return;
  const what =
    config.additions.length === 0
      ? `${config.path} has your own settings`
      : `pgBackRest has your own settings in ${config.additions.join(', ')}`;
  throw refused(`${what}, so this command does not write that file; nothing was changed`, [
    ...hints,
    'Or move your settings away. Then run this command again.',
  ]);
}

/** Refuses what would split an archive, or mix two clusters in one. */
export function refuseWrongRepository(
  { place: { repository }, state }: Situation,
  nodes: readonly NodeFacts[],
  systemIdentifier: string | null,
  mayReuse: boolean,
): void {
  const archiving = nodes.filter(archives);
  const master = archiving.find(({ isMaster }) => isMaster);
  const masterText = master === undefined ? null : wholeText(master.config);
  // The master may name its repository in a file of conf.d that this host does not know.
  const present = originOf(masterText) === 'unused' ? '' : parseConfig(masterText ?? '').repository;
  if (present !== repository && present !== '')
    throw refused(`the cluster archives into ${present}; nothing was changed`, [
      'Give that repository. To move to another one, see "Change the repository" in docs/backups.md.',
    ]);
  if (state.systemIdentifier === null && archiving.some(({ hasArchived }) => hasArchived))
    throw refused(`the cluster has archived WAL, but on this host ${repository} has no stanza ${stanza}`, [
      `${repository.startsWith('/') ? 'Mount the repository there' : 'Give the endpoint that the other hosts have'}. If the repository is lost, see "Change the repository" in docs/backups.md.`,
    ]);
  if (state.systemIdentifier !== null && state.systemIdentifier !== systemIdentifier)
    throw refused(
      `the stanza ${stanza} in ${repository} has the system identifier ${state.systemIdentifier}, and this cluster has ${systemIdentifier}`,
      [
        'Give an empty repository. To restore those backups, use pgkeeper init --from-backup.',
        `After a major upgrade of that cluster: pgbackrest --stanza=${stanza} stanza-upgrade`,
      ],
    );
  if (state.isUsed && !mayReuse && !archiving.some((node) => isSetUp(node, repository)))
    throw usedRepository(repository);
}

export function usedRepository(repository: string): Error {
  return refused(
    `${repository} has WAL or backups, and this cluster does not archive there; nothing was changed`,
    [
      'A test copy needs an empty repository of its own. It would spoil the restores of its origin, and expire its backups.',
      `If the cluster that wrote them is gone for good, or has a stanza of another name, add ${reuseFlag}.`,
    ],
  );
}

export function planFile(situation: Situation): FilePlan {
  const { place, config, nodes, storage: options = new Map() } = situation;
  refuseRepeated(config.path, config.text ?? '');
  const retention = isUsersConfig(config) ? parseConfig(wholeText(config)).retention : retentionOf(situation);
  const notes = [
    // A repository host expires by its own file.
    ...(retention.length > 0 || place.repository.startsWith(repositoryHostPrefix)
      ? []
      : [
          `this host expires no backup, because it knows no retention; to set one, add ${defaultRetention.join(' and ')} to [global] of ${config.path}`,
        ]),
    ...(nodes ?? []).flatMap((node) => otherRetentionNote(node, place, retention)),
  ];
  if (isUsersConfig(config))
    return { text: null, retention, notes: [`${config.path} has your own settings, and is kept`, ...notes] };
  const isProvisional = nodes === null && finalContent(config.text) === null;
  const storage = new Map(
    [...options].filter(([name]) => isPlaceOption(name) && !name.startsWith('repo1-retention-')),
  );
  const given = linesIn(linesOf(new Map([...options].filter(([name]) => !isPlaceOption(name)))).join('\n'));
  const kept = ownLinesOf(situation).filter(({ name }) => !given.some((one) => one.name === name));
  const text = formatConfig({ ...place, storage, retention, own: [...kept, ...given], isProvisional });
  refuseUnsupported(optionsOf(text), situation.release, `Or remove that line from ${config.path}.`);
  // The user's lines stay where they are, as long as nothing else changes.
  const isSame = config.text?.startsWith('#') === true && formatConfig(parseConfig(config.text)) === text;
  return { text: isSame ? null : text, retention, notes: [...notes, ...leftOutNotes(situation, text)] };
}

/** A repository in use keeps its options, which are those of this host, or else of another node. */
function ownLinesOf({ place, config, nodes, release }: Situation): readonly Line[] {
  const file = originOf(config.text) === 'unused' ? null : parseConfig(config.text ?? '');
  if (file?.isProvisional === false && file.repository === place.repository) return file.own;
  const recommended = recommendedLines(release, availableParallelism());
  const isChosen = ({ text }: Line): boolean =>
    file?.isProvisional === false || !recommended.some((one) => one.text === text);
  const [theirs] = (nodes ?? [])
    .filter((node) => isSetUp(node, place.repository))
    .flatMap((node) => finalContent(wholeText(node.config)) ?? []);
  const taken = theirs?.own.filter(isPortable) ?? recommended;
  refuseUnsupported(optionsOf(taken.map(({ text }) => text).join('\n')), release);
  const isSound = ({ name }: Line): boolean => name !== 'repo1-block' || release >= firstSoundBlocks;
  return withFurther(file?.own.filter(isChosen) ?? [], taken.filter(isSound));
}

function leftOutNotes({ place, config, nodes }: Situation, text: string): readonly string[] {
  const other = nodes?.find((node) => isSetUp(node, place.repository));
  if (other === undefined || finalContent(config.text) !== null) return [];
  const here = new Set(linesIn(text).map(({ name }) => name));
  // The names come from another host, but have only letters, digits and dashes.
  const left = parseConfig(wholeText(other.config)).own.flatMap(({ name }) =>
    name === null || here.has(name) ? [] : name,
  );
  if (left.length === 0) return [];
  return [
    `these options of ${other.name} are not taken over; add their lines to ${config.path}: ${[...new Set(left)].join(', ')}`,
  ];
}

function finalContent(text: string | null): Content | null {
  const content = originOf(text) === 'unused' ? null : parseConfig(text ?? '');
  return content?.isProvisional === false ? content : null;
}

/** The master expires backups by its own file, so a shorter retention on one host would remove them for all. */
function retentionOf(situation: Situation): readonly string[] {
  // A line of the secrets file replaces only its own option, so a number keeps its unit.
  const lines = [...usualRetention(situation), ...retentionIn(linesOf(situation.storage ?? new Map()))];
  return [...new Map(lines.map((line) => [line.split('=')[0], line])).values()];
}

function usualRetention({ place, config, state, recorded, nodes }: Situation): readonly string[] {
  const ofNodes = (nodes ?? []).filter((node) => isSetUp(node, place.repository)).map((node) => node.config);
  const [existing] = [config, ...ofNodes].flatMap(({ text }) => finalContent(text) ?? []);
  if (existing !== undefined) return existing.retention;
  return state.isUsed && state.systemIdentifier !== null ? (recorded ?? []) : defaultRetention;
}

function otherRetentionNote(node: NodeFacts, place: Place, retention: readonly string[]): readonly string[] {
  const theirs = isSetUp(node, place.repository)
    ? finalContent(wholeText(node.config))?.retention
    : undefined;
  if (theirs === undefined || theirs.toSorted().join() === retention.toSorted().join()) return [];
  return [
    `${node.name} has another retention (${theirs.join(', ') || 'none'}); whichever node is master expires backups by its own`,
  ];
}
