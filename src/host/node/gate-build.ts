/** The commands that build a missing commit gate on this host. */
import { dirname, join } from 'node:path';
import { preloadSetting, withGate } from '../../process/gate-library.js';
import { shippedFile } from '../../terminal/version.js';
import { serverPackages } from '../../text/server-packages.js';
import { shellWord } from '../../text/shell-word.js';

/** The build runs in a copy, so that no object file of this release is linked into the module of the next one. */
export function gateBuildCommands(binDirectory: string): readonly string[] {
  const source = shellWord(`${dirname(shippedFile('extension/Makefile'))}/.`);
  const make = `make -C "$d" install-lib PG_CONFIG=${shellWord(join(binDirectory, 'pg_config'))}`;
  const build = `d=$(mktemp -d) && cp -r ${source} "$d" && ${make} && rm -r "$d"`;
  return [serverPackages(binDirectory)?.buildTools ?? [], build].flat();
}

/** `libraries` is the server's shared_preload_libraries. */
export function gateBuildAdvice(binDirectory: string, libraries: string): string {
  return [
    'this host lacks the optional commit gate, which stops commits on a former master, and which connection pools need. To build it, run as root:',
    ...gateBuildCommands(binDirectory).map((line) => `    ${line}`),
    '  Once all nodes have joined and have it, run on one of them:',
    `    pgkeeper set ${shellWord(`${preloadSetting}=${withGate(libraries)}`)}`,
    '    pgkeeper restart --pending',
  ].join('\n');
}
