/**
 * The mutation that I5 excludes: a worker changes another server on a separate connection, not on the session
 * that holds the vote. The statement does not die with the vote, so a cut can deliver it much later.
 */
import type { Command } from '../../../src/core/model/effects.js';
import type { Answer } from '../../../src/core/model/events.js';
import { runCommand } from '../model/backend.js';
import { StatementFailure } from '../model/committing.js';
import type { Host } from '../model/host.js';
import { Connection } from '../model/network.js';
import { Session } from '../model/session.js';

export function changesElsewhere(command: Command): boolean {
  return command.kind === 'follow' || command.kind === 'write-witness';
}

export function sendApart(
  host: Host,
  { server, token, database }: Session,
  command: Command,
  timeoutMs: number,
  answered: (answer: Answer) => void,
): void {
  const connection = new Connection(server.around.network, host, server.machine);
  connection.send(0, () =>
    server.receiveMessage(() => {
      if (server.life !== 'up') return;
      const session = new Session(server, connection, 'probe', database);
      session.token = token;
      const answer = atOnce(runCommand(session, command, { host, timeoutMs }));
      if (answer !== null) connection.send(1, () => host.run(() => answered(answer)));
    }),
  );
}

function atOnce(steps: ReturnType<typeof runCommand>): Answer | null {
  try {
    // No command has this many steps, unless it waits for a lock. Such a command gets no answer.
    for (let step = 0; step < 1000; step++) {
      const { done, value } = steps.next();
      if (done === true) return value;
    }
    return null;
  } catch (error) {
    if (error instanceof StatementFailure) return null;
    throw error;
  }
}
