/** Collects all failed preconditions of a command, so that the operator can fix them in one go. */
import { CommandFailure, type ExitCode, exitCodes } from './exit-codes.js';

/** If the failures have different exit codes, the first code in this list wins. */
const order: readonly ExitCode[] = [exitCodes.usage, exitCodes.refused, exitCodes.cannotConnect];

export class Refusals {
  readonly #found: CommandFailure[] = [];

  get count(): number {
    return this.#found.length;
  }

  add(failure: CommandFailure): void {
    this.#found.push(failure);
  }

  /** Runs one check. If it throws a CommandFailure, records that and returns null. Other errors propagate. */
  async gather<T>(part: () => T | Promise<T>): Promise<T | null> {
    try {
      return await part();
    } catch (error) {
      if (!(error instanceof CommandFailure)) throw error;
      this.add(error);
      return null;
    }
  }

  /** Throws all recorded failures as one. If there are none, returns `values`, of which none is null then. */
  complete<T extends object>(values: T, what: string): { readonly [K in keyof T]: NonNullable<T[K]> } {
    const [only, ...others] = this.#found;
    if (only !== undefined) throw others.length === 0 ? only : together(this.#found, what);
    return values as { readonly [K in keyof T]: NonNullable<T[K]> };
  }
}

function together(found: readonly CommandFailure[], what: string): CommandFailure {
  const exitCode = order.find((code) => found.some((one) => one.exitCode === code)) ?? exitCodes.failed;
  return new CommandFailure(
    exitCode,
    `${found.length} problems prevent ${what}:`,
    found.flatMap(({ message, hints }) => [`- ${message}`, ...hints.map((hint) => `  ${hint}`)]),
  );
}

/** The failure of a command that has changed nothing, with all its reasons. */
export function refusal(exitCode: ExitCode, problems: readonly string[]): CommandFailure {
  const [only, ...others] = problems;
  return only !== undefined && others.length === 0
    ? new CommandFailure(exitCode, only, ['Nothing was changed.'])
    : new CommandFailure(exitCode, `${problems.length} problems prevent the change:`, [
        ...problems.map((text) => `- ${text}`),
        'Nothing was changed.',
      ]);
}
