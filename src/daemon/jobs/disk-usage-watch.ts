/**
 * Watches how full the file systems of this node are. The worker report carries those that run short. While all is
 * well, a run costs one statfs for each file system.
 */
import { stat } from 'node:fs/promises';
import { isDeepStrictEqual } from 'node:util';
import type pg from 'pg';
import {
  type DiskSample,
  freeShareOf,
  type Shortage,
  shortageOf,
  withSample,
} from '../../core/disk-shortage.js';
import type { WithSession } from '../../jobs/scheduler.js';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import type { DiskPlace, DiskUser, LowDisk } from '../../postgres/reports/low-disk.js';
import { pollWal } from '../../postgres/upkeep/wal-space.js';
import {
  type Folder,
  placesOf,
  repositoriesOf,
  sampleInProcess,
  sampleOf,
  sizesOf,
  usersOf,
} from '../../process/disk/disk-places.js';

const timeoutMs = 3000;
/** How often the folders are looked up, the repositories sampled, and the figures of a short disk renewed. */
export const diskReviewMs = 60_000;
/** du reads every inode, so it runs this rarely unless the disk's use has changed by a hundredth. */
const measureMs = 600_000;
const maxUsers = 3;
const maxPathCharacters = 80;

const settingsSql = `select current_setting('archive_command') as "archiveCommand",
  (select setting from pg_settings where name = 'log_directory' and current_setting('logging_collector')::boolean) as "logDirectory"`;

export interface DiskUsageOptions {
  readonly dataDirectory: string;
  /** The nodes share their repository, so only the master watches it. */
  readonly isMaster: () => boolean;
  /** A restore test may fill the disk of the data directory up to a reserve, and ends by itself there. */
  readonly testsRestore: () => boolean;
  readonly reviewMs: number;
  /** Tests name a folder whose file system is the developer's, and may be nearly full. */
  readonly unwatched: string | undefined;
  readonly onChange: () => void;
}

interface Watched {
  samples: readonly DiskSample[];
  shortage: Shortage | null;
  report: LowDisk | null;
  measured: (Pick<LowDisk, 'users' | 'holder'> & { readonly sample: DiskSample }) | null;
}

export class DiskUsageWatch {
  readonly #options: DiskUsageOptions;
  /** By device. */
  readonly #disks = new Map<number, Watched>();
  #settings: { readonly archiveCommand: string; readonly logDirectory: string | null } | null = null;
  #hasReloaded = true;
  #places: readonly Folder[] = [];
  #reviewAt = 0;
  #repositories: readonly (Folder & { readonly sample: DiskSample })[] = [];
  #isSamplingRepositories = false;

  constructor(options: DiskUsageOptions) {
    this.#options = options;
  }

  get report(): readonly LowDisk[] {
    return [...this.#disks.values()].flatMap(({ report }) => report ?? []);
  }

  onReload(): void {
    this.#hasReloaded = true;
  }

  async run(withSession: WithSession): Promise<void> {
    const [before, now] = [this.report, performance.now()];
    const isReview = now >= this.#reviewAt;
    if (isReview) await this.#review(withSession, now);
    const folders = [...this.#places, ...this.#repositories];
    const devices = new Set(folders.map(({ device }) => device));
    for (const device of this.#disks.keys()) if (!devices.has(device)) this.#disks.delete(device);
    for (const device of devices) {
      const isOnIt = (one: Folder): boolean => one.device === device;
      const local = this.#places.find(isOnIt);
      const sample = local ? await sampleOf(local.path, now) : this.#repositories.find(isOnIt)?.sample;
      if (!sample) continue;
      const disk = this.#disks.get(device) ?? { samples: [], shortage: null, report: null, measured: null };
      this.#disks.set(device, disk);
      if (local?.user === 'data' && disk.report === null && this.#options.testsRestore()) continue;
      if (sample !== disk.samples.at(-1)) disk.samples = withSample(disk.samples, sample);
      disk.shortage = shortageOf(disk.samples, disk.shortage);
      if (disk.shortage?.kind !== disk.report?.kind) disk.measured = null;
      if (disk.shortage === null) disk.report = null;
      else if (isReview || disk.measured === null)
        disk.report = await this.#describe(disk, disk.shortage, sample, folders.filter(isOnIt), withSession);
    }
    if (!isDeepStrictEqual(before, this.report)) this.#options.onChange();
  }

  async #review(withSession: WithSession, now: number): Promise<void> {
    const { dataDirectory, unwatched, reviewMs } = this.#options;
    // A run may begin a little before its tick.
    this.#reviewAt = now + 0.95 * reviewMs;
    if (this.#hasReloaded)
      await withSession(async (client) => {
        [this.#settings] = (await queryWithTimeout(client, settingsSql, [], timeoutMs)).rows;
        this.#hasReloaded = false;
      });
    const ignored = unwatched === undefined ? undefined : (await stat(unwatched).catch(() => null))?.dev;
    const places = await placesOf(dataDirectory, this.#settings?.logDirectory ?? null);
    this.#places = places.filter(({ device }) => device !== ignored);
    // A mount that hangs must not hold up the watch of the other disks.
    if (!this.#isSamplingRepositories) void this.#sampleRepositories(ignored);
  }

  async #sampleRepositories(ignored: number | undefined): Promise<void> {
    this.#isSamplingRepositories = true;
    const command = this.#options.isMaster() ? (this.#settings?.archiveCommand ?? '') : '';
    const found = (await repositoriesOf(command)).map(async (path) => {
      const disk = await sampleInProcess(path, performance.now()).catch(() => null);
      return disk === null || disk.device === ignored ? [] : [{ user: 'repository' as const, path, ...disk }];
    });
    this.#repositories = (await Promise.all(found)).flat();
    this.#isSamplingRepositories = false;
  }

  async #describe(
    disk: Watched,
    shortage: Shortage,
    sample: DiskSample,
    folders: readonly Folder[],
    withSession: WithSession,
  ): Promise<LowDisk> {
    const ofInodes = shortage.kind === 'inodes';
    if (disk.measured === null || isOutdated(disk.measured.sample, sample)) {
      const users = await this.#measure(folders, sample, ofInodes).catch(() => []);
      const hasWal = !ofInodes && users.some(([user]) => user === 'wal');
      const holder = hasWal ? await withSession(holderOfWal) : undefined;
      disk.measured = { users, holder, sample };
    }
    return {
      places: [...new Set(folders.map(({ user }) => user as DiskPlace))],
      path: folders[0]?.path.slice(-maxPathCharacters) ?? '',
      kind: shortage.kind,
      free: ofInodes ? sample.freeInodes : sample.freeBytes,
      percent: Math.floor(100 * (1 - (ofInodes ? sample.freeInodes / sample.inodes : freeShareOf(sample)))),
      users: disk.measured.users,
      hours: shortage.kind === 'growth' ? Math.ceil(shortage.fullInMs / 3_600_000) : undefined,
      holder: disk.measured.holder,
    };
  }

  async #measure(
    folders: readonly Folder[],
    sample: DiskSample,
    ofInodes: boolean,
  ): Promise<LowDisk['users']> {
    const candidates = await usersOf(this.#options.dataDirectory, folders);
    const own = candidates.filter(({ device }) => device === folders[0]?.device);
    const paths = own.map(({ path }) => path);
    const sizes = await sizesOf(paths, ofInodes ? 'inodes' : 'bytes');
    if (sizes === null) return [];
    const used = ofInodes ? sample.inodes - sample.freeInodes : sample.usedBytes;
    const totals = new Map<DiskUser, number>([['outside', sizes.reduce((left, size) => left - size, used)]]);
    for (const [at, { user }] of own.entries()) totals.set(user, (totals.get(user) ?? 0) + (sizes[at] ?? 0));
    return [...totals]
      .filter(([, size]) => size > used / 100)
      .toSorted((a, b) => b[1] - a[1])
      .slice(0, maxUsers);
  }
}

function isOutdated(measured: DiskSample, now: DiskSample): boolean {
  return now.atMs - measured.atMs > measureMs || Math.abs(freeShareOf(now) - freeShareOf(measured)) > 0.01;
}

/** Undefined unless one holder keeps at least half of the WAL, and more than a few segments. */
async function holderOfWal(client: pg.Client): Promise<LowDisk['holder']> {
  const { slots, holders, position, oldest, segmentBytes } = await pollWal(client, timeoutMs);
  const all = [...holders, ...slots.map(({ name, restart }) => ({ kind: 'slot', name, from: restart }))];
  const [first] = all.toSorted((a, b) => Number(a.from - b.from));
  const much = Math.max(Number(position - oldest) / 2, 2 * segmentBytes);
  return first && Number(position - first.from) > much ? { kind: first.kind, name: first.name } : undefined;
}
