/** Collects from the log of a recovery what restore_command was asked for, and what it answered. Pure. */
import { isChatter } from './warnings.js';

export interface Fetch {
  readonly name: string;
  /** 0 if the file was delivered. */
  readonly status: number;
  /** The command has written at least a part of the file. */
  readonly hasWritten: boolean;
  readonly output: string;
}

const mark = 'pgkeeper-fetch';
const ending = new RegExp(`^(.*)${mark} (\\S+) (\\d+) (written|empty)$`);

/**
 * A shell function `fetch` for restore_command. It runs the quoted command, and logs the result. Like PostgreSQL, it
 * takes a success without a file for a missing file.
 */
export function fetchFunction(quotedCommand: string): string {
  return `fetch() { rm -f "%p"; /bin/sh -c ${quotedCommand} >&2; status=$?; file=empty; test -s "%p" && file=written
  test $status != 0 || test -e "%p" || status=1
  echo "${mark} %f $status $file" >&2; return $status; }`;
}

export const isFetchMark = (line: string): boolean => ending.test(line);

export const isSegment = (name: string): boolean => /^[0-9A-F]{24}$/.test(name);

const isOfServer = (line: string): boolean =>
  /^(DEBUG|LOG|NOTICE|WARNING|ERROR|FATAL|PANIC|DETAIL|HINT|CONTEXT): {2}/.test(line);

export class FetchLog {
  /** The last attempt for each file. */
  readonly fetches = new Map<string, Fetch>();
  /** What the command has printed in attempts that succeeded, or that a later attempt has replaced. */
  readonly #onOutput: (line: string) => void;
  #lines: string[] = [];

  constructor(onOutput: (line: string) => void) {
    this.#onOutput = onOutput;
  }

  /** The segments that the command has delivered, oldest first. */
  delivered(): readonly string[] {
    const segments = [...this.fetches.values()].filter(({ name, status }) => status === 0 && isSegment(name));
    return segments.map(({ name }) => name).sort();
  }

  read(line: string): void {
    const [, rest, name, status, file] = ending.exec(line) ?? [];
    if (name === undefined) {
      if (!isOfServer(line)) this.#lines.push(line);
      return;
    }
    const lines = [...this.#lines, rest ?? ''].filter((one) => one.trim() !== '');
    this.#lines = [];
    const isDelivered = status === '0';
    if (isDelivered)
      for (const one of [...(this.fetches.get(name)?.output.split('\n') ?? []), ...lines])
        this.#onOutput(one);
    const output = isDelivered ? '' : lines.join('\n');
    this.fetches.set(name, { name, status: Number(status), hasWritten: file === 'written', output });
  }
}

export function describeFetch({ name, status, output }: Fetch): string {
  const lines = output.split('\n').filter((line) => line.trim() !== '' && !isChatter(line));
  const printed =
    lines.length === 0
      ? ''
      : `: ${lines
          .map((line) => line.trim())
          .slice(0, 8)
          .join(' | ')}`;
  return `restore_command has failed for ${name} with exit code ${status}${printed}`;
}
