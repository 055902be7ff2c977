/** Says why the first line of a file is probably more than a password or a token. No text repeats the file. Pure. */

const assignment = /^\s*(\w*(pass(word|wd|phrase)?|pwd|secret|token)\w*)\s*(=(?!=*$)|: )/i;

/** Completes "the file ...". Null if the first line looks like a secret alone. */
export function secretOddity(text: string): string | null {
  if (text.includes('\0')) return 'is not UTF-8 text, but probably UTF-16, as Windows PowerShell writes it';
  const [line = '', ...others] = text.split(/\r?\n/);
  if (others.some((one) => one.trim() !== '')) {
    if (line.trim() === '') return 'begins with an empty line';
    if (/^\s*(#|;|\/\/)/.test(line)) return 'begins with a comment';
    if (/^\s*\[.*\]\s*$/.test(line)) return 'begins with a section header';
  }
  if (/^\s*(export|set)\s+\w+=/i.test(line))
    return 'has a shell command such as "export NAME=" before the value';
  if (assignment.test(line)) return 'has a name and "=" or ":" before the value';
  if (/^[^:\s]+:(\d+|\*):[^:]+:[^:]+:./.test(line))
    return 'has a line of a .pgpass file, with a host and a port';
  if (/^postgres(ql)?:\/\//.test(line)) return 'has a connection URL';
  if (line.includes('\r')) return 'ends a line with a carriage return alone';
  if (/^[\s\u200b]/.test(line)) return 'has a blank before the value';
  if (/[\s\u200b]$/.test(line)) return 'has a blank after the value';
  return /^(["'`]).*\1$|^[“„‘].*[”“’]$/.test(line) ? 'has quotes around the value' : null;
}
