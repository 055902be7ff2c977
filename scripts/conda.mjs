// Installs programs from conda-forge into a folder. This needs no root.
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/**
 * Installs `spec`, such as postgresql=18, into `place`, unless an earlier call has. Spaces separate several
 * packages. Returns the bin folder.
 * Returns null if micromamba, mamba and conda are all missing, or if the installation fails. With `isOptional`,
 * a failure prints nothing.
 */
export function condaInstall(spec, place, { isOptional = false } = {}) {
  const programs = join(place, 'bin');
  const marker = join(place, 'complete');
  // An installation does not survive a move of its folder.
  if (existsSync(marker) && readFileSync(marker, 'utf8') === place) return programs;
  const installer = ['micromamba', 'mamba', 'conda'].find(
    (name) => spawnSync(name, ['--version']).status === 0,
  );
  if (installer === undefined) return null;
  rmSync(place, { recursive: true, force: true });
  console.log(
    `${isOptional ? 'Trying to install' : 'Installing'} ${spec} from conda-forge with ${installer} into ${place}`,
  );
  const source = ['--override-channels', '--channel', 'conda-forge', ...spec.split(' ')];
  const { status, stdout, stderr } = spawnSync(
    installer,
    ['create', '--yes', '--quiet', '--prefix', place, ...source],
    { encoding: 'utf8' },
  );
  if (status !== 0) {
    const lastLines = (stderr.trim() || stdout.trim()).split('\n').slice(-5).join('\n');
    if (!isOptional) console.log(`!! ${installer} could not install ${spec}: ${lastLines}`);
    return null;
  }
  writeFileSync(marker, place);
  return programs;
}
