/** Keeps the warnings and errors that the programs of a restore print although they succeed. Pure. */

const complaint = /\b(warn|warning|error|fatal|failed|cannot|denied|corrupt\w*)\b/i;
const maxKept = 20;

/** A line of a tool's verbose log. Such lines repeat options and file names, which may have any word. */
export const isChatter = (line: string): boolean => /\bINFO: |\bP\d+ +(DETAIL|DEBUG|TRACE): /.test(line);

export class Warnings {
  readonly #found = new Set<string>();
  #more = 0;
  readonly #show: (text: string) => void;

  /** `show` gets every warning at once, so that a later failure loses none. */
  constructor(show: (text: string) => void) {
    this.#show = show;
  }

  get all(): readonly string[] {
    return [...this.#found, ...(this.#more === 0 ? [] : [`${this.#more} more warnings were printed above`])];
  }

  ofTool(tool: string, line: string): void {
    if (complaint.test(line) && !isChatter(line)) this.add(`${tool}: ${line.trim()}`);
  }

  ofServer(line: string): void {
    if (/^WARNING: {2}/.test(line)) this.add(`PostgreSQL: ${line}`);
  }

  add(text: string): void {
    if (this.#found.has(text)) return;
    this.#show(`warning: ${text}`);
    if (this.#found.size < maxKept) this.#found.add(text);
    else this.#more += 1;
  }
}
