// Lays the program folder out under /usr, for the .deb and the .rpm.
//
// The paths have no version in them. A worker of the old release starts its guard by the path of its own
// runtime and program, so these must still exist between an upgrade and the restart of that worker.
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { copy, link, write } from './files.mjs';
import { completionFiles } from './program-folder.mjs';
import { manifest } from './project.mjs';

const programFiles = ['dist', 'extension', 'migrations', 'deploy'];

export function compressed(content) {
  return gzipSync(content, { level: 9 });
}

/** Fills `tree`. `zshFolder` is the distribution's folder for completions, relative to /usr/share/zsh. */
export function writeSystemTree(tree, program, zshFolder) {
  const lib = join(tree, 'usr/lib/pgkeeper');
  const share = join(tree, 'usr/share');
  const move = (name, to) => {
    mkdirSync(dirname(join(share, to)), { recursive: true });
    renameSync(join(lib, name), join(share, to));
  };
  copy(program, lib);
  link(join(tree, 'usr/bin/pgkeeper'), join(lib, 'bin/pgkeeper'));
  move('deploy', 'pgkeeper');
  link(join(lib, 'deploy'), join(share, 'pgkeeper'));

  const documents = manifest.files.filter((name) => !programFiles.includes(name));
  if (existsSync(join(lib, 'html'))) documents.push('html');
  for (const name of [...documents, 'THIRD-PARTY-LICENSES']) move(name, join('doc/pgkeeper', name));
  write(join(share, 'man/man1/pgkeeper.1.gz'), compressed(readFileSync(join(lib, manifest.man))));

  const folders = {
    bash: 'bash-completion/completions',
    zsh: join('zsh', zshFolder),
    fish: 'fish/vendor_completions.d',
  };
  for (const [shell, name] of Object.entries(completionFiles))
    move(join('completion', name), join(folders[shell], name));
  for (const name of ['completion', 'src', manifest.man]) rmSync(join(lib, name), { recursive: true });
}
