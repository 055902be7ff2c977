/** How a command ends: the exit codes scripts rely on, and the failure that carries one. */

export const exitCodes = {
  done: 0,
  failed: 1,
  /** Wrong usage, an unknown node name or an invalid setting. */
  usage: 2,
  cannotConnect: 3,
  /** Refused because it is unsafe in the current state. The message says what would allow it. */
  refused: 4,
  timeout: 5,
} as const;

export type ExitCode = (typeof exitCodes)[keyof typeof exitCodes];

/** The causes on which a caller acts. Sentences may change, so nothing is decided by them. */
export type FailureCode =
  /** The standby's WAL has left the master's history, or the master has removed the WAL that it needs next. */
  | 'own-data-cannot-stream'
  /** The node that asks for a copy is the master in the registry, until a failover replaces it. */
  | 'still-master'
  /** The cluster has been upgraded, but its new archive does not work. */
  | 'archive-fails';

/** Ends a command with a message for the operator, not with a stack trace. */
export class CommandFailure extends Error {
  override readonly name = 'CommandFailure';
  readonly exitCode: ExitCode;
  /** Lines printed below the message, which say what to do. */
  readonly hints: readonly string[];
  readonly failureCode: FailureCode | null;

  constructor(
    exitCode: ExitCode,
    message: string,
    hints: readonly string[] = [],
    failureCode: FailureCode | null = null,
  ) {
    super(message);
    this.exitCode = exitCode;
    this.hints = hints;
    this.failureCode = failureCode;
  }
}

export type Finish = (code: ExitCode) => void;

export function refused(message: string, hints: readonly string[] = []): CommandFailure {
  return new CommandFailure(exitCodes.refused, message, hints);
}

export function wrongUsage(message: string, hints: readonly string[] = []): CommandFailure {
  return new CommandFailure(exitCodes.usage, message, hints);
}
