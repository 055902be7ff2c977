/** Finds backups whose files are gone. pgBackRest's catalogue keeps them until the next backup, or for ever. */
import { formatBytes } from '../../text/bytes.js';
import { shellWord } from '../../text/shell-word.js';
import { parseJson, type Repository, type StoredBackup } from './repository.js';

/** One entry of `pgbackrest info`. */
interface Stanza {
  readonly name: string;
  readonly backup: readonly {
    readonly label: string;
    readonly database: { readonly 'repo-key': number };
    /** The backup on which it builds. */
    readonly prior: string | null;
    /** `delta` is the size of the files in its own folder, without the manifests. */
    readonly info: { readonly repository: { readonly delta: number } };
  }[];
}

const manifest = 'backup.manifest';
const parallelListings = 4;

/** What each of those backups lacks, by its label. It lists their folders, and reads no file. `info` is pgBackRest's JSON. */
export async function findLostFiles(
  repository: Repository,
  info: string,
  repo: number,
  labels: readonly string[],
): Promise<ReadonlyMap<string, string>> {
  const [stanza] = parseJson<readonly Stanza[]>(info);
  const wanted = new Set(labels);
  const backups = (stanza?.backup ?? []).filter(
    ({ label, database }) => database['repo-key'] === repo && wanted.has(label),
  );
  const lost = new Map<string, string>();
  const waiting = backups.values();
  const examine = async (): Promise<void> => {
    for (const { label, info: sizes } of waiting) {
      const folder = shellWord(`backup/${stanza?.name}/${label}`);
      const listing = new BackupListing();
      await repository.run(`--repo=${repo} --output=json --recurse`, 'repo-ls', folder, (text) =>
        listing.add(text),
      );
      const problem = listing.loss(sizes.repository.delta);
      if (problem !== null) lost.set(label, problem);
    }
  };
  await Promise.all(Array.from({ length: parallelListings }, examine));
  // The catalogue has the oldest first.
  const missing = new Map<string, string>();
  for (const { label, prior } of backups) {
    if (prior === null) continue;
    const isGone = lost.has(prior) || !wanted.has(prior);
    const needed = missing.get(prior) ?? (isGone ? prior : undefined);
    if (needed !== undefined) missing.set(label, needed);
  }
  const needs = [...missing].map(([label, needed]) => [label, `needs the lost files of ${needed}`] as const);
  return new Map([...needs, ...lost]);
}

/** What the newest backup of some repository lacks, or null. An incremental backup would build on that backup. */
export async function findBrokenChain(repository: Repository): Promise<string | null> {
  const info = await repository.info();
  const backups = parseJson<readonly Stanza[]>(info)[0]?.backup ?? [];
  const priors = new Map(backups.map(({ label, prior }) => [label, prior]));
  for (const [repo, { label }] of new Map(backups.map((one) => [one.database['repo-key'], one]))) {
    const chain: string[] = [];
    for (let one: string | null = label; one !== null; one = priors.get(one) ?? null) chain.push(one);
    const problem = (await findLostFiles(repository, info, repo, chain)).get(label);
    if (problem !== undefined) return `${label}: ${problem}`;
  }
  return null;
}

/** One small listing: the label of that backup's full one, if the files at the top of its data directory are gone. */
export async function findEmptiedBase(
  repository: Repository,
  { repo, archive, label }: StoredBackup,
): Promise<string | null> {
  const [full = label] = label.split('_');
  const entries = await repository.list(repo, `backup/${archive.split('/')[1]}/${full}/pg_data`);
  return [...entries.values()].some((writtenAt) => writtenAt > 0) ? null : full;
}

/**
 * Sums up the JSON of `repo-ls` piece by piece. A backup may have a million files, and parsing those at once would
 * block a master's worker for longer than its lease.
 */
export class BackupListing {
  #rest = '';
  #hasJson = false;
  #hasFiles = false;
  #hasManifest = false;
  #bytes = 0;

  add(text: string): void {
    // A brace in a name only cuts that name, whose own quotes are escaped.
    const entries = (this.#rest + text).split('}');
    this.#rest = entries.pop() ?? '';
    this.#hasJson ||= entries.length > 0;
    for (const entry of entries) {
      const size = /"size":(\d+)/.exec(entry)?.[1];
      if (size === undefined) continue;
      this.#hasFiles = true;
      const name = /(?:^,|^\{|\n\{)"(backup\.manifest[^"]*)":/.exec(entry)?.[1];
      if (name === undefined) this.#bytes += Number(size);
      else this.#hasManifest ||= name === manifest && size !== '0';
    }
  }

  /** What the backup lacks, or null. */
  loss(expectedBytes: number): string | null {
    if (!this.#hasJson) throw new Error('pgBackRest has printed no JSON for repo-ls');
    if (!this.#hasFiles) return 'its files are gone';
    if (!this.#hasManifest) return `lacks ${manifest}`;
    return this.#bytes < expectedBytes
      ? `lacks ${formatBytes(expectedBytes - this.#bytes)} of its files`
      : null;
  }
}
