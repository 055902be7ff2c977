// Lists every run of a test file, and says which runs `npm test` and `npm test -- --full` have. Starts nothing.
import { jobsIn } from './jobs.mjs';
import {
  appliesTo,
  copiesData,
  dependsOnVersion,
  extraMajorOf,
  majorsUpTo,
  newestMajor,
} from './versions.mjs';

/** The main path of each capability, and a short simulation. `npm test` runs these and the unit tests. */
export const mainPaths = {
  simulation: [
    'simulation/harmless',
    'simulation/mutation-texts',
    'simulation/repeat',
    'simulation/replicas',
    'simulation/seeds',
  ],
  registry: ['integration/servers/registry-install', 'integration/servers/registry-functions'],
  'init and join': ['integration/servers/setup'],
  failover: ['integration/serial/failover'],
  rejoin: ['integration/parallel/rejoin'],
  switchover: ['integration/parallel/switchover'],
  gate: ['integration/servers/gate', 'integration/parallel/gate-setup'],
  HTTP: ['integration/parallel/http'],
  set: ['integration/parallel/set'],
  run: ['integration/parallel/run'],
};

const mainFiles = Object.values(mainPaths).flat();

const isMainFile = ({ name }) => name.startsWith('unit/') || mainFiles.includes(name);

/** Whether `npm test` has this run. */
export const isInMainPart = (job) => job.variant === undefined && isMainFile(job);

/** What `--full` adds to `npm test`: whole folders, and one file of clusters for each feature. It must fit into an hour. */
export const fullList = [
  'simulation/',
  'faults/',
  'integration/serial/',
  'integration/servers/',
  'integration/parallel/backup/archive-gap',
  'integration/parallel/durability',
  'integration/parallel/restore/from-backup',
  'integration/parallel/from-patroni',
  'integration/parallel/hba',
  'integration/parallel/logical-slots',
  'integration/parallel/major-upgrade',
  'integration/parallel/proxy/managed-proxies',
  'integration/parallel/proxy/connect',
  'integration/parallel/pages',
  'integration/parallel/password',
  'integration/parallel/replicas',
  'integration/parallel/restart',
  'integration/parallel/restore/restore-test',
  'integration/parallel/rolling-upgrade',
  'integration/parallel/backup/scheduled-backups',
  'integration/parallel/second-site',
  'integration/parallel/slots',
  'integration/parallel/stopped-releases',
  'integration/parallel/two-nodes',
  'integration/parallel/witness',
  'integration/parallel/zones',
];

export const isInFullPart = ({ name }) =>
  isMainFile({ name }) ||
  fullList.some((entry) => (entry.endsWith('/') ? name.startsWith(entry) : name === entry));

/** A variant is a further run of a file, on another installation than the main one. */
export const onMajor = (job, major) => ({ ...job, title: `${job.title} on ${major}`, variant: { major } });
const onBareServer = (job) => ({
  ...job,
  title: `${job.title} without pg_rewind and pg_basebackup`,
  variant: { isBare: true },
});

function integrationRuns(job, { mainMajor, newest, all, onlyMain }) {
  const fitsMain = appliesTo(job, mainMajor, newest);
  const repeats = all && dependsOnVersion(job) ? majorsUpTo(newest) : [];
  const fitting = fitsMain ? undefined : majorsUpTo(newest).find((one) => appliesTo(job, one, newest));
  const majors = onlyMain ? [] : [...repeats, fitting, extraMajorOf(job)];
  const others = [...new Set(majors)].filter(
    (one) => one !== undefined && one <= newest && one !== mainMajor && appliesTo(job, one, newest),
  );
  return [
    // A file that fits no version still runs, so that the summary lists it as skipped.
    ...(fitsMain || others.length === 0 ? [job] : []),
    ...others.map((major) => onMajor(job, major)),
    ...(all && copiesData(job) ? [onBareServer(job)] : []),
  ];
}

/**
 * `all` adds the other versions of PostgreSQL and the bare servers. With `onlyMain`, no run uses
 * another version than `mainMajor`. `newest` is the newest version that can be had.
 * `packages` adds test/packages.
 */
export function allRuns({ mainMajor, newest = newestMajor, onlyMain = false, all = false, packages = all }) {
  return [
    ...jobsIn('unit'),
    ...jobsIn('simulation'),
    ...jobsIn('integration').flatMap((job) => integrationRuns(job, { mainMajor, newest, all, onlyMain })),
    ...jobsIn('faults'),
    ...(packages ? jobsIn('packages') : []),
  ];
}

/** One run of each file that `npm test` lacks. Of two runs it takes the later, on whose version the file tests more. */
export function runsBeyondMainPart(options) {
  const runs = allRuns(options).filter((job) => !isMainFile(job));
  return [...new Map(runs.map((job) => [job.name, job])).values()];
}

/** One run of every file, apart from the packages. `--full` takes those that are `isInFullPart`, or match its pattern. */
export const oneRunOfEach = (options) => [
  ...allRuns(options).filter(isInMainPart),
  ...runsBeyondMainPart(options),
];
