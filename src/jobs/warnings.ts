/** Logs a warning when it appears or changes, and not at each run of the job that finds it. */

export class Warnings {
  readonly #log: (text: string) => unknown;
  readonly #standing = new Map<string, readonly string[]>();

  constructor(log: (text: string) => unknown) {
    this.#log = log;
  }

  /** `texts` are all warnings that stand on this subject now. An empty text is none. */
  warn(subject: string, ...texts: readonly string[]): void {
    for (const text of this.#replace(subject, texts)) this.#log(text);
  }

  /** Returns true if a warning stood on this subject. */
  clear(subject: string): boolean {
    return this.#standing.delete(subject);
  }

  /** For a caller that reports the text itself. */
  isNews(subject: string, text: string): boolean {
    return this.#replace(subject, [text]).length > 0;
  }

  /** Returns the new ones. */
  #replace(subject: string, given: readonly string[]): readonly string[] {
    const texts = given.filter((text) => text !== '');
    const before = this.#standing.get(subject) ?? [];
    if (texts.length === 0) this.clear(subject);
    else this.#standing.set(subject, texts);
    return texts.filter((text) => !before.includes(text));
  }
}
