/** Finds pgBackRest in an archive_command. Pure. */

/**
 * The program with its environment and the options of its repository. `%%` stays. Null for another tool.
 * `isForPush` also keeps the compression, because pgBackRest refuses a segment that it has under two endings.
 */
export function pgBackRestCallOf(command: string, isForPush = false): string | null {
  const kept = `(config|stanza|repo${isForPush ? '|compress' : ''})`;
  const environment: string[] = [];
  for (const call of command.match(/(?:"[^"]*"|'[^']*'|[^;&|"'])+/g) ?? []) {
    const words: readonly string[] =
      call
        .replace(/^(\s*((if|then|else|do|!|\{)\s|\())+|\)\s*$/g, '')
        .match(/(?:"[^"]*"|'[^']*'|[^\s"'])+/g) ?? [];
    const at = words.findIndex((word) => /^([^=]*\/)?pgbackrest["']?$/.test(word));
    if (['.', 'export', 'set'].includes(words[0] ?? '')) environment.push(`${call.trim()};`);
    if (at < 0 || !words.includes('archive-push')) continue;
    // Other commands refuse most options of archive-push. A value may follow its option as a word of its own.
    const isKept = (word: string, i: number): boolean =>
      i <= at ||
      new RegExp(`^--(no-)?${kept}`).test(word) ||
      new RegExp(`^--${kept}[^=]*$`).test(words[i - 1] ?? '');
    return [...environment, ...words.filter(isKept)].join(' ');
  }
  return null;
}
