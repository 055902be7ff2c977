/** Backup tools restore a tablespace to its old place by default. On the node's host, that is the live tablespace. */

import { existsSync, realpathSync } from 'node:fs';
import { isLink, listTablespaces } from '../../process/copy/outside-paths.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { refused } from '../../terminal/exit-codes.js';

const variable = '$PGKEEPER_TABLESPACE_DIRECTORY';
const barmanHint =
  'Barman rejects the name of a tablespace that its backup lacks. For such a backup, put the call into a script.';
const leadsIntoCopy = (path: string): boolean => /%d|PGKEEPER_(TABLESPACE|DATA)_DIRECTORY/.test(path);

const placesOf = (dataDirectory: string): readonly string[] =>
  listTablespaces(dataDirectory).flatMap((link) =>
    isLink(link) && existsSync(link) ? realpathSync(link) : [],
  );

/** What the call must get in order to relocate every tablespace. '' if it has that, and null if that cannot be told. */
function missingOption(
  call: string,
  names: readonly string[] | null,
  places: readonly string[],
): string | null {
  const valuesOf = (option: string): readonly string[] =>
    [...call.matchAll(new RegExp(`\\s--${option}[=\\s]+((?:"[^"]*"|'[^']*'|\\S)+)`, 'g'))].map(
      ([, one = '']) => one,
    );
  if (/\bbarman(-cloud-restore\s|["']?\s(.*\s)?(recover|restore)\b)/.test(call)) {
    const mapped = valuesOf('tablespace')
      .filter(leadsIntoCopy)
      .map((one) => one.replace(/["']|:.*/g, ''));
    const missing =
      names?.filter((name) => !mapped.includes(name)) ?? (mapped.length < places.length ? ['NAME'] : []);
    return missing.map((name) => `--tablespace "${name}:${variable}/${name}"`).join(' ');
  }
  if (/\bwal-g\b.*\sbackup-fetch\b/.test(call)) {
    // The command may write that file only when it runs, so it proves nothing.
    const [spec] = valuesOf('restore-spec').map((one) => readFileOrEmpty(one.replaceAll(/["']/g, '')));
    return spec === undefined || places.some((place) => spec.includes(`"${place}"`))
      ? `--restore-spec FILE, and let the command write that file with places below ${variable}`
      : null;
  }
  if (!/\bpgbackrest["']?\s(.*\s)?restore\b/.test(call)) return null;
  // pgkeeper gives that option in the environment, which these programs drop.
  const needsOption = /\b(sudo|su|ssh|env\s+-)\b/.test(call) && valuesOf('tablespace-map-all').length === 0;
  return needsOption || !valuesOf('tablespace-map(?:-all)?').every(leadsIntoCopy)
    ? `--tablespace-map-all="${variable}" in place of any other map`
    : '';
}

/** Refuses a call of a known tool that would not relocate a tablespace. Returns a warning for any other command. */
export function checkRelocation(
  command: string,
  dataDirectory: string,
  names: readonly string[] | null,
): string | null {
  const places = placesOf(dataDirectory);
  if (places.length === 0) return null;
  const calls = command.replaceAll('\\\n', ' ').split(/[;&|\n]/);
  const options = calls.flatMap((call) => missingOption(call, names, places) ?? []);
  const missing = options.find((one) => one !== '');
  if (missing !== undefined)
    throw refused(
      `the command would restore a tablespace over the node's own, in ${places.join(', ')}; it was not run`,
      [`Add: ${missing}`, ...(missing.startsWith('--tablespace ') ? [barmanHint] : [])],
    );
  return options.length > 0
    ? null
    : `this node has tablespaces (${places.join(', ')}), and pgkeeper cannot tell where the command writes. It must restore them into %d or ${variable}`;
}

/** For a command that has ended, also with a failure. */
export function refuseSharedTablespace(copyData: string, dataDirectory: string): void {
  const shared = placesOf(copyData).find((place) => placesOf(dataDirectory).includes(place));
  if (shared !== undefined)
    throw refused(
      `a tablespace link leads out of the copy, to the node's own ${shared}. If the command has written there, this node is damaged`,
      [
        'Unless you know that it has copied only the link: if this node is master, run pgkeeper switchover. Then run pgkeeper rebuild for it.',
        `Let the command restore tablespaces into ${variable}. For cp, add -L.`,
      ],
    );
}
