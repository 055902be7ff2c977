/**
 * Upgrades a standby without a copy of its data. pg_upgrade --link writes new catalogs, and gives the files of
 * every table and index new names. A standby that stopped at the master's shutdown checkpoint has the same tables.
 * So it fetches the new files, and links its own tables under the new names.
 */
import {
  chmodSync,
  closeSync,
  fchmodSync,
  fchownSync,
  linkSync,
  openSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { mkdir, readlink, symlink } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { formatLsn, type Lsn } from '../../core/formats/lsn.js';
import { readControlFile } from '../../process/control-file.js';
import { postgresFolders } from '../../process/copy/data-layout.js';
import { flushTree } from '../../process/copy/flush-tree.js';
import { isLink, listTablespaces } from '../../process/copy/outside-paths.js';
import { giveToOwner } from '../../process/copy/side-folder.js';
import { describeFailure, runProgram } from '../../process/run-command.js';
import {
  firstUsedBeyond,
  forEachInSlices,
  isMainFork,
  type Length,
  relationOf,
  walkRelationFiles,
} from './cluster-files.js';
import type { Manifest } from './manifest.js';

/** How the old master stopped. */
export interface Shutdown {
  readonly systemIdentifier: string;
  readonly timeline: number;
  readonly checkpoint: string;
  readonly hasChecksums: boolean;
}

export function readShutdown(cluster: string, hasChecksums: boolean): Shutdown {
  const { systemIdentifier, timeline, checkpoint } = readControlFile(cluster);
  return { systemIdentifier, timeline, checkpoint: formatLsn(checkpoint as Lsn), hasChecksums };
}

/** Null if the stopped standby has exactly the tables that the master had at its shutdown. */
export function whyNotLinkable(cluster: string, hasChecksums: boolean, master: Shutdown): string | null {
  if (readControlFile(cluster).state !== 'shut-down-in-recovery') return 'it was not shut down cleanly';
  const standby = readShutdown(cluster, hasChecksums);
  if (standby.hasChecksums !== master.hasChecksums) return "its data checksums differ from the master's";
  const isSame = (['systemIdentifier', 'timeline', 'checkpoint'] as const).every(
    (field) => standby[field] === master[field],
  );
  return isSame
    ? null
    : `its last restartpoint is at ${standby.checkpoint}, and the master stopped at ${master.checkpoint}`;
}

export interface Clusters {
  readonly old: string;
  readonly fresh: string;
  readonly fromMajor: number;
}

/** The new cluster on the master's host. */
export interface MastersFiles {
  readonly manifest: Manifest;
  readonly contents: AsyncIterable<Buffer>;
  readonly firstUsedBeyond: (lengths: readonly Length[]) => Promise<string | null>;
}

const clusterPath = new RegExp(`^(${postgresFolders.join('|')})(/(?!\\.\\.(/|$))[^/]+)*$`);

/** Builds the new cluster of a standby, and flushes it. The old cluster is not changed. */
export async function linkStandby(clusters: Clusters, master: MastersFiles): Promise<void> {
  const { folders, files, relations, lengths } = master.manifest;
  await forEachInSlices([...folders, ...files.map(([path]) => path), ...relations.flat()], (path) => {
    if (!clusterPath.test(path)) throw new Error(`the master's list has the path ${path}`);
  });
  await makeFolders(clusters, folders);
  const { shorter, longer } = await linkRelations(clusters, relations, lengths);
  const lacking = shorter.length === 0 ? null : await master.firstUsedBeyond(shorter);
  const differing = lacking ?? (await firstUsedBeyond(clusters.fresh, longer));
  if (differing !== null) {
    const [from] = relations.find(([, to]) => to === differing) ?? [];
    throw new Error(
      `its file ${from} has ${lacking === null ? 'more' : 'fewer'} pages with data than the master's`,
    );
  }
  await writeFiles(clusters, master);
  await flushCluster(clusters.fresh);
}

async function flushCluster(cluster: string): Promise<void> {
  const options = { timeoutMs: null, readsAll: true, environment: { LC_ALL: 'C' } };
  const result = await runProgram('sync', ['-f', cluster, ...listTablespaces(cluster)], options);
  if (result.ok) return;
  // The kernel reports a failed write only once, so a second flush would hide it.
  if (/error syncing/.test(result.output)) throw new Error(describeFailure('sync', result, null));
  await flushTree(cluster);
}

/** The mode of the data directory says whether the server's group may read. The worker's umask must not cut it. */
const modeOf = ({ old }: Clusters): number => statSync(join(old, 'global')).mode & 0o2750;

async function makeFolders(clusters: Clusters, folders: readonly string[]): Promise<void> {
  const { old, fresh } = clusters;
  for (const folder of ['', ...folders]) {
    const path = join(fresh, folder);
    // This host may have the tablespace in another place than the master.
    if (dirname(folder) === 'pg_tblspc' && isLink(join(old, folder)))
      await symlink(await readlink(join(old, folder)), path);
    else {
      await mkdir(path, { mode: 0o700 });
      chmodSync(path, modeOf(clusters));
    }
    await giveToOwner(old, path);
  }
}

/**
 * Links the forks and segments that this standby has. Its free space map and visibility map may differ from the
 * master's, and they fit its own pages. An unlogged relation has only its init fork, which comes from the master.
 *
 * Returns the relations that are shorter or longer than the master's, each with the lesser length.
 */
async function linkRelations(
  { old, fresh, fromMajor }: Clusters,
  relations: Manifest['relations'],
  lengths: readonly number[],
): Promise<Record<'shorter' | 'longer', readonly Length[]>> {
  const present = new Map<string, string[]>();
  await forEachInSlices(walkRelationFiles(old, fromMajor), (path) => {
    const relation = relationOf(path);
    present.set(relation, (present.get(relation) ?? []).concat(path.slice(relation.length)));
  });
  const [shorter, longer]: [Length[], Length[]] = [[], []];
  await forEachInSlices(relations.entries(), ([i, [from, to]]) => {
    const endings = present.get(from) ?? [];
    if (endings.includes('_init')) return;
    const segments = endings.filter(isMainFork);
    let bytes = 0;
    for (let segment = 0; segment < Math.max(1, segments.length); segment++) {
      const ending = segment === 0 ? '' : `.${segment}`;
      if (!segments.includes(ending)) throw new Error(`it lacks the file ${from}${ending}`);
      bytes += statSync(`${old}/${from}${ending}`).size;
    }
    const masters = lengths[i] ?? 0;
    if (bytes < masters) shorter.push([to, bytes]);
    if (bytes > masters) longer.push([to, masters]);
    for (const ending of endings) linkSync(`${old}/${from}${ending}`, `${fresh}/${to}${ending}`);
  });
  return { shorter, longer };
}

async function writeFiles(clusters: Clusters, { manifest, contents }: MastersFiles): Promise<void> {
  const chunks = contents[Symbol.asyncIterator]();
  const mode = modeOf(clusters) & 0o640;
  const owner = process.geteuid?.() === 0 ? statSync(clusters.old) : null;
  let rest: Buffer = Buffer.alloc(0);
  for (const [name, bytes] of manifest.files) {
    const file = openSync(`${clusters.fresh}/${name}`, 'wx', mode);
    try {
      if (owner !== null) fchownSync(file, owner.uid, owner.gid);
      fchmodSync(file, mode);
      for (let left = bytes; left > 0; ) {
        if (rest.length === 0) {
          const next = await chunks.next();
          if (next.done === true) throw new Error(`the master's files ended within ${name}`);
          rest = next.value;
        }
        const part = rest.subarray(0, left);
        writeFileSync(file, part);
        [left, rest] = [left - part.length, rest.subarray(part.length)];
      }
    } finally {
      closeSync(file);
    }
  }
}
