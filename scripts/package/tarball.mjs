// Builds the tarball: the program folder, which runs wherever it is unpacked.
import { join } from 'node:path';
import { copy, output } from './files.mjs';
import { version } from './project.mjs';
import { libraryText } from './runtime.mjs';

export function buildTarball({ program, runtime, work, out }) {
  const folder = `pgkeeper-${version}`;
  copy(program, join(work, folder));
  const file = join(out, `${folder}-linux-${runtime.arch}.tar.gz`);
  const options = [
    '--owner=0',
    '--group=0',
    '--numeric-owner',
    '--sort=name',
    '--use-compress-program=gzip -1',
  ];
  output('tar', ['--create', '--force-local', '--file', file, ...options, '-C', work, folder]);
  for (const library of runtime.hostLibraries)
    console.log(`A host of the tarball needs ${libraryText(library)}`);
  return file;
}
