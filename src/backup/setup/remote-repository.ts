/**
 * A repository that only pgBackRest reaches, such as a bucket. The other nodes' servers cannot read a probe there, so
 * each host leaves a mark, and looks for those of the others. pgBackRest writes other files only into the archive.
 */

import { retentionName } from '../../process/archive/records.js';
import { trialName } from '../../process/archive/trial.js';
import { retentionIn, retentionRecord, stanza } from './config-text.js';
import type { PgBackRest, RepositoryState } from './pgbackrest.js';

export class RemoteRepository {
  readonly retentionPath: string;
  readonly #tool: PgBackRest;
  /** The paths of pgkeeper's files by their names. */
  readonly #files: ReadonlyMap<string, string>;

  private constructor(retentionPath: string, tool: PgBackRest, files: ReadonlyMap<string, string>) {
    this.retentionPath = retentionPath;
    this.#tool = tool;
    this.#files = files;
  }

  /** A directory has the retention at its top, and so has a bucket that was set up before release 0.10.0. */
  static async open(url: string, tool: PgBackRest, { archive }: RepositoryState): Promise<RemoteRepository> {
    const files = new Map((await tool.list('pgkeeper-')).map((name) => [name, name]));
    for (const name of archive === null ? [] : await tool.list('pgkeeper-', archive))
      files.set(name, `${archive}/${name}`);
    const folder = archive ?? `archive/${stanza}/*`;
    return new RemoteRepository(`${url.replace(/\/$/, '')}/${folder}/${retentionName}`, tool, files);
  }

  /** That node's host has written to this very storage. */
  hasMark(node: string): boolean {
    return this.#files.has(trialName(node));
  }

  /** It needs the stanza. */
  mark(node: string): Promise<void> {
    return this.#tool.push(trialName(node), `pgkeeper backup setup has run on this host.\n`);
  }

  /** Null if none is recorded. */
  async readRetention(): Promise<readonly string[] | null> {
    const path = this.#files.get(retentionName);
    return path === undefined ? null : retentionIn((await this.#tool.read(path)).split('\n'));
  }

  recordRetention(retention: readonly string[]): Promise<void> {
    return this.#tool.push(retentionName, retentionRecord(retention));
  }
}
