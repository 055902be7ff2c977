// Removes the shared memory that the killed servers of a test file leave behind. Nothing shows the owner once a server
// and its data directory are gone, so this module notes the owner while the server runs.
import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { listPids, usesFolder } from './processes.mjs';

const sampleMs = 200;
const posixFolder = '/dev/shm';

/** Empty if the process has exited, or if the system has no such file. */
function readFileOrEmpty(path) {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return '';
  }
}

function listSystemVSegments() {
  const rows = readFileOrEmpty('/proc/sysvipc/shm').trim().split('\n').slice(1);
  return rows.map((row) => {
    const [key, id, , , creator] = row.trim().split(/\s+/);
    // The kernel reuses ids, so an id alone could name a stranger's segment later.
    return { id, creator, identity: `${key} ${id} ${creator}` };
  });
}

/** Their names are random. */
const listPosixSegments = () =>
  (existsSync(posixFolder) ? readdirSync(posixFolder) : [])
    .filter((name) => /^PostgreSQL\.\d+$/.test(name))
    .map((name) => `${posixFolder}/${name}`);

export class SharedMemoryTracker {
  #folder;
  /** Whether a segment belongs to the file, by its identity or path. One that is older than the file never does. */
  #isOwn = new Map(
    [...listSystemVSegments().map(({ identity }) => identity), ...listPosixSegments()].map((key) => [
      key,
      false,
    ]),
  );
  #timer = setInterval(() => this.sample(), sampleMs).unref();

  /** `folder` is the file's TMPDIR. */
  constructor(folder) {
    this.#folder = folder;
  }

  sample() {
    for (const { identity, creator } of listSystemVSegments())
      if (!this.#isOwn.has(identity)) this.#isOwn.set(identity, usesFolder(creator, this.#folder));
    const added = listPosixSegments().filter((path) => !this.#isOwn.has(path));
    if (added.length === 0) return;
    const maps = listPids()
      .filter((pid) => usesFolder(pid, this.#folder))
      .map((pid) => readFileOrEmpty(`/proc/${pid}/maps`))
      .join('');
    for (const path of added) this.#isOwn.set(path, maps.includes(` ${path}\n`));
  }

  /** Call it after the file's processes have ended. */
  removeLeftovers() {
    clearInterval(this.#timer);
    for (const { identity, id } of listSystemVSegments())
      if (this.#isOwn.get(identity)) spawnSync('ipcrm', ['-m', id]);
    for (const path of listPosixSegments()) if (this.#isOwn.get(path)) rmSync(path, { force: true });
  }
}
