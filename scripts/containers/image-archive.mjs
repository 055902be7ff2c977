// Runs `npm run image` against a Docker daemon in a sandbox, and saves the images as archives.
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { root } from '../setup.mjs';
import { nodeArchive, postgresArchive } from './base-archives.mjs';

const usualBase = { suite: 'trixie', major: 17 };
/** Its PgBouncer is too old for the pool. */
const olderBase = { suite: 'bookworm', major: 15 };

/** What the official image declares. Its volume is the first path from 18 on, and the second before. */
const officialInstructions = (major) => [
  'VOLUME /var/lib/postgresql /var/lib/postgresql/data',
  `ENV PG_MAJOR=${major} PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/usr/lib/postgresql/${major}/bin`,
];

/** Imports a root file system, unless the daemon has it from an earlier run. Returns the image's name. */
async function imported(box, archive, instructions = []) {
  const name = `localhost/${basename(archive, '.tar')}:stand-in`;
  if ((await box.run('docker', ['image', 'inspect', name])).status !== 0)
    await box.output('docker', ['import', ...instructions.map((one) => `--change=${one}`), archive, name]);
  return name;
}

/** Builds the image of the sources in `checkout`, and writes `archive` if the image has changed. */
async function buildArchive(box, bases, { checkout, name, archive }) {
  console.log(`Building ${name}`);
  const script = join(checkout, 'scripts', 'image.mjs');
  await box.output(process.execPath, [script, '--no-build', '--tag', name, ...bases], {
    timeoutMs: 1_200_000,
  });
  const idFile = archive.replace(/tar$/, 'id');
  const id = await box.output('docker', ['image', 'inspect', '--format', '{{.Id}}', name]);
  if ([archive, idFile].every(existsSync) && readFileSync(idFile, 'utf8') === id) return;
  await box.output('docker', ['save', '--output', `${archive}.new`, name]);
  renameSync(`${archive}.new`, archive);
  writeFileSync(idFile, id);
}

async function buildReleasedArchive(box, bases, release, archive) {
  const { ReleasedProgram } = await import('../../build/test/support/released-program.js');
  const program = ReleasedProgram.build(release);
  if (program === null)
    throw new Error(`the image of ${release} needs the git history: git fetch --unshallow`);
  try {
    const checkout = join(program.path, '..', '..');
    await buildArchive(box, bases, { checkout, name: `localhost/pgkeeper:${release}`, archive });
  } finally {
    program.end();
  }
}

/**
 * Returns the paths of the archives: the image `name`, those of past releases, which are built once, and on request
 * one with the older base. The layers stay in `folder`, so the next build repeats only what has changed.
 */
export async function imageArchives(folder, name, releases, { withOlderBase }) {
  const [current, older] = ['image.tar', 'image-older-base.tar'].map((one) => join(folder, one));
  const released = Object.fromEntries(
    releases.map((release) => [release, join(folder, `image-${release}-${usualBase.suite}.tar`)]),
  );
  const { Sandbox } = await import('../../build/test/support/sandbox.js');
  const { startDocker } = await import('../../build/test/support/docker.js');
  const box = await Sandbox.start();
  try {
    const daemon = await startDocker(box, join(folder, 'docker'));
    const flagsFor = async (base) => [
      ...['--base', await imported(box, postgresArchive(folder, base), officialInstructions(base.major))],
      ...['--node-image', await imported(box, nodeArchive(folder))],
    ];
    const bases = await flagsFor(usualBase);
    await buildArchive(box, bases, { checkout: root, name, archive: current });
    for (const [release, archive] of Object.entries(released))
      if (!existsSync(archive)) await buildReleasedArchive(box, bases, release, archive);
    if (withOlderBase)
      await buildArchive(box, await flagsFor(olderBase), {
        checkout: root,
        name: 'localhost/pgkeeper:older-base',
        archive: older,
      });
    // A killed daemon could leave its cache damaged.
    await daemon.signal('SIGTERM');
    await box.run('sh', ['-c', 'while [ -e /run/docker.pid ]; do sleep 0.1; done'], { timeoutMs: 30_000 });
    return { current, released, older };
  } finally {
    box.stop();
  }
}
