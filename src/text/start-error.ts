/** Shortens the report of a failed start or copy, whose lines are joined by ` | `. */

const headLength = 120;
const tailLength = 300;

/** PostgreSQL's own messages if one of them is fatal, without the log's prefix and the words of pg_ctl or systemctl. */
export function shortStartError(detail: string): string {
  const lines = detail.split(' | ').filter((line) => line !== '');
  const messages = lines.flatMap(
    (line) => /\b(?:FATAL|PANIC|ERROR|LOG|DETAIL|HINT): {2}.*/.exec(line)?.[0] ?? [],
  );
  const isFatal = messages.some((message) => /^(FATAL|PANIC)/.test(message));
  return withoutMiddle((isFatal ? [...new Set(messages)] : lines).join(' | '));
}

/** Cuts a long text between words, and marks the gap. */
export function withoutMiddle(text: string): string {
  if (text.length <= headLength + tailLength) return text;
  return `${text.slice(0, headLength).replace(/ \S*$/, '')} ... ${text.slice(-tailLength).replace(/^\S* /, '')}`;
}
