/** A file system on a loop device that a test can freeze, slow down, fill and cut off from power. Needs root. */
import assert from 'node:assert/strict';
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import {
  chownSync,
  existsSync,
  mkdirSync,
  readFileSync,
  rmdirSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { until } from '../../src/testbed/until.js';

const blkio = '/sys/fs/cgroup/blkio';
/** The disk thaws after this long, even if the test itself hangs on it. */
const longestFreezeS = 120;

const run = (program: string, ...args: readonly string[]) =>
  execFileSync(program, args, { encoding: 'utf8', stdio: 'pipe' }).trim();

export type FileSystem = 'ext4' | 'xfs';

/** Nothing is left for the kernel to write in the background, and nothing is reserved for root. */
const formatOptions: Readonly<Record<FileSystem, readonly string[]>> = {
  ext4: ['-m', '0', '-E', 'lazy_itable_init=0,lazy_journal_init=0'],
  xfs: [],
};

/**
 * The shutdown ioctl of ext4 and XFS, with the flag that writes neither data nor journal. It hits the file
 * system of the open folder, so that folder must be on the given device.
 */
const shutdownScript = `open(my $folder, '<', $ARGV[0]) or die "$ARGV[0]: $!";
  (stat $folder)[0] == $ARGV[1] or die "$ARGV[0] is on another device";
  my $flags = pack('L', 2);
  ioctl($folder, 0x8004587D, $flags) or die "shutdown: $!";`;

export function whyNoLoopDisks(fileSystem: FileSystem = 'ext4'): string | null {
  if (process.getuid?.() !== 0 || !existsSync('/dev/loop-control')) return 'loop devices need root on Linux';
  const missing = [`mkfs.${fileSystem}`, 'fsfreeze', 'findmnt', 'perl'].find(
    (name) => spawnSync(name, ['-V']).error,
  );
  return missing === undefined ? null : `${missing} is not installed`;
}

export function whyNoThrottle(): string | null {
  return existsSync(join(blkio, 'blkio.throttle.write_bps_device')) ? null : 'no blkio cgroup (version 1)';
}

export class LoopDisk {
  readonly path: string;
  readonly #image: string;
  readonly #cgroup = join(blkio, `pgkeeper-test-${process.pid}`);

  /** Makes the directory and mounts the disk there, owned like the parent directory. */
  constructor(path: string, sizeMb: number, fileSystem: FileSystem = 'ext4') {
    this.path = path;
    this.#image = `${path}.image`;
    mkdirSync(path);
    run('truncate', '-s', `${sizeMb}M`, this.#image);
    run(`mkfs.${fileSystem}`, '-q', ...formatOptions[fileSystem], this.#image);
    run('mount', '-o', 'loop', this.#image, path);
    const { uid, gid } = statSync(dirname(path));
    chownSync(path, uid, gid);
    if (fileSystem === 'ext4') rmdirSync(join(path, 'lost+found'));
    run('sync', '--file-system', path);
  }

  /** MAJOR:MINOR, or null unless this image is mounted at the path. */
  #device(): string | null {
    const { stdout } = spawnSync('findmnt', ['-nro', 'MAJ:MIN', '--mountpoint', this.path], {
      encoding: 'utf8',
    });
    const backing = `/sys/dev/block/${stdout.trim()}/loop/backing_file`;
    if (!existsSync(backing)) return null;
    const [found, own] = [statSync(readFileSync(backing, 'utf8').trim()), statSync(this.#image)];
    return found.dev === own.dev && found.ino === own.ino ? stdout.trim() : null;
  }

  /**
   * A child process freezes the disk and thaws it when its input closes, so the disk thaws however this
   * process ends.
   */
  async whileFrozen<T>(work: () => Promise<T>): Promise<T> {
    // On a plain directory, fsfreeze would freeze the file system around it.
    assert.notEqual(this.#device(), null, `${this.path} is not the mount point of this loop disk`);
    const script = `trap '' HUP INT TERM PIPE; fsfreeze -f "$0" || exit; echo; timeout ${longestFreezeS} cat; fsfreeze -u "$0"`;
    const freezer = spawn('sh', ['-c', script, this.path], {
      detached: true,
      stdio: ['pipe', 'pipe', 'inherit'],
    });
    const exited = once(freezer, 'exit');
    try {
      await Promise.race([once(freezer.stdout, 'data'), exited]);
      assert.equal(freezer.exitCode, null, 'fsfreeze failed');
      return await work();
    } finally {
      freezer.stdin.destroy();
      await exited;
    }
  }

  /**
   * The writes of these processes and of their later children share a slow queue with a bulk writer. The device
   * completes a write twice a second, and each write waits about `waitS` seconds for its turn.
   */
  async whileSaturated<T>(pids: readonly number[], waitS: number, work: () => Promise<T>): Promise<T> {
    const device = this.#device();
    assert.notEqual(device, null, `${this.path} is not the mount point of this loop disk`);
    const limit = (bytes: number) =>
      writeFileSync(join(this.#cgroup, 'blkio.throttle.write_bps_device'), `${device} ${bytes}`);
    const bulk = join(this.path, 'bulk');
    run('fallocate', '-l', `${waitS * 2}M`, bulk);
    mkdirSync(this.#cgroup);
    const script = `while :; do dd if=/dev/zero of="$0" bs=${waitS * 2}M count=1 oflag=direct conv=notrunc || exit; done`;
    const writer = spawn('sh', ['-c', `read go; ${script}`, bulk], { stdio: ['pipe', 'ignore', 'ignore'] });
    try {
      limit(2 * 2 ** 20);
      for (const pid of [writer.pid, ...pids]) moveTo(this.#cgroup, String(pid));
      writer.stdin.end('\n');
      return await work();
    } finally {
      writer.kill('SIGKILL');
      limit(0);
      await until('the cgroup is removed', () => this.#removeCgroup());
      rmSync(bulk);
    }
  }

  /** Loses all that was not flushed, and mounts the disk again. Every process that used it must have been killed. */
  async cutPower(): Promise<void> {
    const { dev } = statSync(this.path);
    // On a plain directory, the ioctl would shut down the file system around it.
    assert.notEqual(this.#device(), null, `${this.path} is not the mount point of this loop disk`);
    assert.notEqual(dev, statSync(dirname(this.path)).dev, `${this.path} is on the disk of its parent`);
    run('perl', '-e', shutdownScript, this.path, String(dev));
    await until(`${this.path} is unmounted`, () => spawnSync('umount', [this.path]).status === 0);
    run('mount', '-o', 'loop', this.#image, this.path);
  }

  #removeCgroup(): boolean {
    try {
      for (const pid of readFileSync(join(this.#cgroup, 'cgroup.procs'), 'utf8').split('\n'))
        if (pid !== '') moveTo(blkio, pid);
      rmdirSync(this.#cgroup);
    } catch {
      // The cgroup does not exist, or a process has forked in the meantime.
    }
    return !existsSync(this.#cgroup);
  }

  async whileFull<T>(work: () => Promise<T>): Promise<T> {
    const ballast = join(this.path, 'ballast');
    try {
      // ext4 keeps what it could allocate before it ran out of space.
      spawnSync('fallocate', ['-l', String(statSync(this.#image).size), ballast]);
      return await work();
    } finally {
      rmSync(ballast, { force: true });
    }
  }

  /** Unmounting also releases the loop device. */
  remove(): void {
    this.#removeCgroup();
    if (this.#device() === null) return;
    spawnSync('fsfreeze', ['-u', this.path]);
    run('umount', '-l', this.path);
  }
}

function moveTo(cgroup: string, pid: string): void {
  try {
    writeFileSync(join(cgroup, 'cgroup.procs'), pid);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
  }
}
