/** The repository as a folder. All but the chown has the rights of the server's user, because NFS may squash root. */
import { randomUUID } from 'node:crypto';
import { existsSync, readdirSync, realpathSync, statSync } from 'node:fs';
import { isAbsolute, join, resolve } from 'node:path';
import { giveTo, isRoot, mayWrite, type ServerOwner } from '../../host/machine/owner.js';
import { retentionName } from '../../process/archive/records.js';
import { withRightsOf, withRightsOfAsync } from '../../process/change-user.js';
import { removeEntry, replaceFile } from '../../process/files/durable.js';
import { resolveRoute } from '../../process/files/route.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { refused, wrongUsage } from '../../terminal/exit-codes.js';
import { messageOf } from '../../text/error-text.js';
import { shellWord } from '../../text/shell-word.js';
import { retentionIn, retentionRecord } from './config-text.js';
import { isOnRootFileSystem, missingMount } from './mounts.js';

export function parseRepository(given = ''): string {
  if (!isAbsolute(given))
    throw wrongUsage(
      '--repository: give the absolute path of a directory that all hosts have mounted, or s3://BUCKET/PATH',
      ["For another kind of storage, write pgBackRest's file yourself, and leave out --repository."],
    );
  const path = resolve(given);
  if (/\p{Cc}|\s$/u.test(path))
    throw wrongUsage(
      "--repository: pgBackRest's file cannot hold a control character, or a space at the end",
    );
  return path;
}

export class RepositoryFolder {
  readonly path: string;
  /** It is empty, and root's. */
  readonly needsOwner: boolean;
  readonly isOnRootFileSystem: boolean;
  readonly #owner: ServerOwner;
  readonly #real: string;

  /** Refuses a folder that cannot serve. */
  constructor(path: string, owner: ServerOwner, dataDirectory: string) {
    this.path = path;
    this.#owner = owner;
    const isWritable = mayWrite(owner, path);
    const look = <T>(work: () => T): T => (isWritable ? withRightsOf(owner, work) : work());
    const isFolder = look(() => statSync(path, { throwIfNoEntry: false })?.isDirectory() === true);
    this.#real = isFolder ? look(() => realpathSync(path)) : path;
    const mountinfo = readFileOrEmpty('/proc/self/mountinfo');
    const point = missingMount(this.#real, readFileOrEmpty('/etc/fstab'), mountinfo);
    if (point !== null)
      throw refused(`nothing is mounted on ${point}, although /etc/fstab lists it`, [
        `Mount it first: mount ${shellWord(point)}`,
      ]);
    if (!isFolder)
      throw refused(`${path} is not a directory`, ['Mount the storage there, or make the directory on it.']);
    if (existsSync(dataDirectory) && `${this.#real}/`.startsWith(`${realpathSync(dataDirectory)}/`))
      throw wrongUsage(`--repository: ${path} is inside the data directory`);
    this.isOnRootFileSystem = isOnRootFileSystem(this.#real, mountinfo);
    this.needsOwner = !isWritable;
    if (!isWritable && !this.#isRootsAndEmpty())
      throw refused(`the user ${owner.name} may not write to ${path}`, [
        'Only root can hand a directory over, and this command does so only with an empty one of its own.',
        this.#ownerHint,
      ]);
  }

  get #ownerHint(): string {
    const { name, uid, gid } = this.#owner;
    return `Mount it for writing, and give it to ${name}, who needs the same uid on all hosts. With NFS's root_squash, run on the NFS server: chown ${uid}:${gid} EXPORTED_DIRECTORY`;
  }

  #isRootsAndEmpty(): boolean {
    const { uid, link } = resolveRoute(this.path);
    if (!isRoot() || link !== null || statSync(this.path).uid !== 0) return false;
    // Another user who owns a folder on the way could swap this one for a link.
    if (uid !== null && uid !== this.#owner.uid) return false;
    try {
      return readdirSync(this.path).every((name) => name === 'lost+found');
    } catch {
      return false;
    }
  }

  /** Returns the function that undoes it. */
  handOver(): () => void {
    const { uid, gid } = statSync(this.#real);
    try {
      giveTo(this.#owner, this.#real);
    } catch (error) {
      throw refused(`root cannot give ${this.path} to ${this.#owner.name}: ${messageOf(error)}`, [
        this.#ownerHint,
      ]);
    }
    return () => giveTo({ ...this.#owner, uid, gid }, this.#real);
  }

  /** A file with a new name exists while `work` runs. No NFS client can have cached that this name is missing. */
  async withProbe(work: (name: string) => Promise<void>): Promise<void> {
    const name = `pgkeeper-probe-${randomUUID()}`;
    await this.#write(name, name);
    try {
      await work(name);
    } finally {
      withRightsOf(this.#owner, () => removeEntry(join(this.path, name)));
    }
  }

  get retentionPath(): string {
    return join(this.path, retentionName);
  }

  /** Null if none is recorded. */
  readRetention(): readonly string[] | null {
    const text = withRightsOf(this.#owner, () => readFileOrEmpty(this.retentionPath));
    return text === '' ? null : retentionIn(text.split('\n'));
  }

  recordRetention(retention: readonly string[]): Promise<void> {
    return this.#write(retentionName, retentionRecord(retention));
  }

  async #write(name: string, text: string): Promise<void> {
    const { uid, gid } = this.#owner;
    try {
      // Inside withRightsOf, root would set the file's mode, which a squashed root may not do.
      await withRightsOfAsync(this.#owner, () => replaceFile(join(this.path, name), text, { uid, gid }));
    } catch (error) {
      throw refused(`the user ${this.#owner.name} cannot write to ${this.path}: ${messageOf(error)}`, [
        this.#ownerHint,
      ]);
    }
  }
}
