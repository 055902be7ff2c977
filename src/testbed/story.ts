/** Merges the logs of several servers and workers by time, for the report of a failed test. */

export interface Log {
  /** Label of the server or worker that wrote the log. */
  readonly who: string;
  /** JSON lines of a worker, or lines of a server with log_line_prefix '%m ...' and log_timezone UTC. */
  readonly text: string;
}

interface Entry {
  readonly at: number;
  readonly who: string;
  readonly text: string;
}

/** How many similar lines are shown. A process that waits logs the same line repeatedly. */
const maxRepeats = 3;
const longestText = 240;

/** Returns the last `max` lines, each with its time and source. */
export function formatLogs(logs: readonly Log[], max: number): string {
  const entries = logs.flatMap(entriesOf).sort((a, b) => a.at - b.at);
  const counts = new Map<string, number>();
  const shown = entries.filter(({ who, text }) => {
    const alike = `${who} ${text.replace(/\d+/g, '')}`;
    const count = (counts.get(alike) ?? 0) + 1;
    counts.set(alike, count);
    return count <= maxRepeats;
  });
  const width = Math.max(0, ...logs.map(({ who }) => who.length));
  const lines = shown
    .slice(-max)
    .map(({ at, who, text }) => `${clockTime(at)} ${who.padEnd(width)} ${text.slice(0, longestText)}`);
  const left = entries.length - shown.length;
  if (left > 0) lines.push(`(repeated lines omitted: ${left})`);
  return lines.join('\n');
}

const clockTime = (at: number) => (Number.isFinite(at) ? new Date(at).toISOString().slice(11, 23) : '');

/** A line without a timestamp gets that of the previous line. A logged statement is cut to its first line. */
function entriesOf({ who, text }: Log): readonly Entry[] {
  let at = Number.NEGATIVE_INFINITY;
  return text
    .replace(/(STATEMENT: .*)(\n\t.*)+/g, '$1')
    .split('\n')
    .filter((line) => line.trim() !== '')
    .map((line) => {
      const { time, message } = line.startsWith('{') ? parseWorkerLine(line) : parseServerLine(line);
      at = time ?? at;
      return { at, who, text: message };
    });
}

function parseWorkerLine(line: string): { readonly time: number | null; readonly message: string } {
  try {
    const { time, msg, state } = JSON.parse(line) as Partial<Record<'time' | 'msg' | 'state', unknown>>;
    const shown = typeof state === 'string' ? `[${state}] ${String(msg)}` : String(msg);
    return { time: typeof time === 'number' ? time : null, message: shown };
  } catch {
    // The process died while it wrote this line.
    return { time: null, message: line };
  }
}

function parseServerLine(line: string): { readonly time: number | null; readonly message: string } {
  const [, day, time, message] = /^(\d{4}-\d\d-\d\d) (\d\d:\d\d:\d\d\.\d{3}) UTC (.*)$/.exec(line) ?? [];
  return message === undefined
    ? { time: null, message: line }
    : { time: Date.parse(`${day}T${time}Z`), message: message.trim() };
}
