/** `proxy-config --renew-pools`: makes every pool replace its sessions on the master, with their prepared statements. */

import type { Session } from '../../cluster/connection/session.js';
import { pollPools } from '../../cluster/polls/pool-poll.js';
import { formatHostPort } from '../../core/formats/conninfo.js';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import { renewPoolSessions } from '../../postgres/upkeep/between-logins.js';
import { oldTransactions, withConsole } from '../../postgres/upkeep/pool-console.js';
import { CommandFailure, type ExitCode, exitCodes } from '../../terminal/exit-codes.js';
import { print, printJson, printStderr } from '../../terminal/output.js';
import { maskedMessageOf } from '../../text/error-text.js';

export async function renewPools(master: Session, timeoutMs: number, json: boolean): Promise<ExitCode> {
  const pools = await pollPools(master.conninfo);
  const [renewed, problems]: [string[], string[]] = [[], []];
  await Promise.all(
    pools.map(async ({ login, text, isStopped }) => {
      if (login === undefined) return isStopped ? printStderr(`note: ${text}`) : void problems.push(text);
      try {
        await renewPoolSessions(login);
        await withConsole(login, 'pgkeeper', (client) =>
          queryWithTimeout(client, 'WAIT_CLOSE', [], timeoutMs),
        );
        renewed.push(formatHostPort(login));
      } catch (error) {
        const old = await oldTransactions(login, master.conninfo, timeoutMs);
        problems.push(
          `PgBouncer ${formatHostPort(login)}: ${old === '' ? maskedMessageOf(error) : `these sessions are replaced when their transactions end: ${old}`}`,
        );
      }
    }),
  );
  if (json) printJson({ renewed, problems });
  else print(pools.length === 0 ? 'no pool is registered' : `renewed pools: ${renewed.join(', ') || 'none'}`);
  if (problems.length > 0) throw new CommandFailure(exitCodes.failed, 'not every pool is renewed', problems);
  return exitCodes.done;
}
