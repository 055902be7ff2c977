// `npm run containers [-- PATTERN]`: builds the image, and runs test/containers on real container programs.
// Their daemons run in private namespaces, so this needs root. Downloads and layers stay in build/containers.
import { spawnSync } from 'node:child_process';
import { mkdirSync, realpathSync } from 'node:fs';
import { join } from 'node:path';
import { readArguments, wrongUsage } from './arguments.mjs';
import { condaInstall } from './conda.mjs';
import { imageArchives } from './containers/image-archive.mjs';
import { unpackContainerPrograms } from './containers/programs.mjs';
import { version } from './package/project.mjs';
import { runProgram } from './run-program.mjs';
import { build, compile, installDependencies, root } from './setup.mjs';
import { jobsIn, withEnvironment } from './tests/jobs.mjs';
import { minute, round } from './tests/rounds.mjs';
import { finish } from './tests/summary.mjs';

const releases = ['0.8.0', '0.9.0'];
const usage = `npm run containers [-- PATTERN] [options]   (root only)
  PATTERN        run only the files of test/containers whose path contains it; separate several with commas
  --no-build     take dist/ and the compiled tests as they are
  --only-image   write the images to build/containers, and run nothing
  --bench LIST   run no test, and measure a kill of the master's container on Kubernetes for each of these
                 versions, with commas: ${releases.join(', ')}, or tree for the working tree
  --runs N       the kills for each version (default 5)`;
const { values, positionals } = readArguments({
  usage,
  options: {
    'no-build': { type: 'boolean' },
    'only-image': { type: 'boolean' },
    bench: { type: 'string' },
    runs: { type: 'string' },
  },
  positionals: 1,
});
const [pattern = ''] = positionals;
const { runs = '5' } = values;
const measured = values.bench?.split(',');
const unknown = measured?.find((one) => one !== 'tree' && !releases.includes(one));
if (unknown !== undefined) wrongUsage(`--bench does not know the version "${unknown}"`, usage);
if (measured !== undefined && pattern !== '') wrongUsage('--bench takes no PATTERN', usage);
if (measured === undefined && values.runs !== undefined) wrongUsage('--runs needs --bench', usage);
if (!/^[1-9]\d*$/.test(runs)) wrongUsage(`--runs takes a whole number from 1, not "${runs}"`, usage);
const runsBench = measured !== undefined && !values['only-image'];
const runsTests = measured === undefined && !values['only-image'];
const jobs = runsTests ? jobsIn('containers', pattern) : [];
const files = runsBench ? ['bench/kubernetes'] : jobs.map(({ name }) => name);
if (runsTests && jobs.length === 0)
  wrongUsage(`no file of test/containers has "${pattern}" in its path`, usage);
if (process.getuid() !== 0) wrongUsage('only root can start the container daemons', usage);
const needs = { debootstrap: 'debootstrap', ip: 'iproute2' };
const missing = Object.entries(needs).filter(([program]) => spawnSync(program, ['--version']).error);
if (missing.length > 0)
  wrongUsage(`install these first: apt-get install ${missing.map(([, name]) => name).join(' ')}`, usage);

mkdirSync(join(root, 'build', 'containers'), { recursive: true });
const folder = realpathSync(join(root, 'build', 'containers'));
// The sandbox discards what its programs write there.
if (/^\/(var|etc)\//.test(folder))
  wrongUsage(`${folder} cannot keep the images; make it a link to a folder outside /var and /etc`, usage);

/** The bin folder of a conda package, if a chosen file has `topic` in its name. */
function condaPrograms(topic, spec) {
  if (!files.some((name) => name.includes(topic))) return '';
  return (
    condaInstall(spec, join(folder, topic)) ??
    wrongUsage(`the tests of ${topic} need micromamba, mamba or conda`, usage)
  );
}

if (!values['no-build']) {
  installDependencies();
  compile();
  build();
}
unpackContainerPrograms(join(folder, 'debian'));
const image = `localhost/pgkeeper:${version}`;
const withOlderBase = jobs.some(({ name }) => name.includes('older-base'));
const neededReleases = releases.filter((one) => measured?.includes(one) ?? true);
const archives = await imageArchives(folder, image, neededReleases, { withOlderBase });
const environment = {
  PGKEEPER_CONTAINERS_COMPOSE_BIN: condaPrograms('compose', 'docker-compose'),
  // From 1.35 on, the kubelet refuses cgroup v1 by default.
  PGKEEPER_CONTAINERS_KUBERNETES_BIN: condaPrograms(
    'kubernetes',
    'kubernetes-server=1.34 kubernetes-node=1.34 kubernetes-client=1.34 kubernetes-helm=4 etcd=3.4 coredns=1.8',
  ),
  PGKEEPER_CONTAINERS_IMAGE: archives.current,
  PGKEEPER_CONTAINERS_RELEASED_IMAGES: JSON.stringify(archives.released),
  PGKEEPER_CONTAINERS_OLDER_BASE_IMAGE: archives.older,
  PGKEEPER_CONTAINERS_IMAGE_NAME: image,
};
if (runsBench) {
  Object.assign(process.env, environment);
  runProgram(join(root, 'build', 'test', 'bench', 'kubernetes.js'), [runs, ...measured]);
} else if (runsTests) {
  await round('containers', withEnvironment(jobs, environment), { concurrency: 1, timeoutMs: 60 * minute });
  finish([]);
}
