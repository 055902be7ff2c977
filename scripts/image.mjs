// `npm run image`: builds the container image from deploy/container/Containerfile. See docs/image.md.
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { readArguments, wrongUsage } from './arguments.mjs';
import { copy } from './package/files.mjs';
import { writePortableFiles } from './package/program-folder.mjs';
import { newestMajor, oldestMajor, version } from './package/project.mjs';
import { build, installDependencies, root } from './setup.mjs';

const defaultTag = `localhost/pgkeeper:${version}`;
const usage = `npm run image [-- options]
  --base IMAGE        a Debian-based image with PostgreSQL ${oldestMajor} to ${newestMajor} (default: postgres:18)
  --packages LIST     more Debian packages to install, with commas
  --tag NAME          the name of the new image (default: ${defaultTag})
  --engine PROGRAM    docker or podman (default: the first that is installed)
  --node-image IMAGE  the image to take /usr/local/bin/node from (default: node:24-bookworm-slim)
  --no-build          take dist/ as it is`;
const text = { type: 'string' };
const { values } = readArguments({
  usage,
  options: {
    base: text,
    packages: text,
    tag: { ...text, default: defaultTag },
    engine: text,
    'node-image': text,
    'no-build': { type: 'boolean' },
  },
});
const engines = values.engine === undefined ? ['docker', 'podman'] : [values.engine];
const engine =
  engines.find((name) => spawnSync(name, ['--version']).status === 0) ??
  wrongUsage(`the build needs ${engines.join(' or ')}. Install it, or name another with --engine`, usage);

function buildImage(context) {
  if (values['no-build'] !== true) {
    installDependencies();
    build();
  }
  // Every user id must be able to read the files, whatever the builder's umask is.
  process.umask(0o022);
  writePortableFiles(join(context, 'program'), []);
  for (const name of ['Containerfile', 'pgkeeper-entry'])
    copy(join(root, 'deploy', 'container', name), join(context, name));
  const buildArguments = Object.entries({
    BASE: values.base,
    NODE_IMAGE: values['node-image'],
    OLDEST_MAJOR: oldestMajor,
    NEWEST_MAJOR: newestMajor,
    PACKAGES: values.packages?.replaceAll(',', ' '),
  }).flatMap(([name, value]) => (value === undefined ? [] : ['--build-arg', `${name}=${value}`]));
  const args = ['build', '--file', join(context, 'Containerfile'), '--tag', values.tag, ...buildArguments];
  const { status } = spawnSync(engine, [...args, context], { stdio: ['ignore', 'inherit', 'inherit'] });
  if (status !== 0) throw new Error(`${engine} build failed, as it reports above`);
}

const context = mkdtempSync(join(tmpdir(), 'pgkeeper-image-'));
try {
  buildImage(context);
  console.log(`Built ${values.tag}`);
} catch (error) {
  console.error(`The image was not built: ${error.message}`);
  process.exitCode = 1;
} finally {
  rmSync(context, { recursive: true, force: true });
}
