/** Reads what the URI of the pools depends on. */
import type { Session } from '../../cluster/connection/session.js';
import { pollAsked, settingsOfNode } from '../../cluster/polls/cluster-poll.js';
import { keywordOf } from '../../core/formats/conninfo.js';
import { isSocketHost } from '../../core/formats/conninfo-rules.js';
import { CommandFailure, exitCodes } from '../../terminal/exit-codes.js';
import { silenceSecondsOf } from './pool-forms.js';

/** The settings are alike on all nodes, so the session's node answers for the cluster. */
export async function registeredPools(
  session: Session,
): Promise<{ readonly conninfos: readonly string[]; readonly silenceSeconds: number }> {
  const { settings, problems } = settingsOfNode(await pollAsked(session), 'node');
  if (settings === null)
    throw new CommandFailure(exitCodes.failed, "this node's settings of pgkeeper are invalid", problems);
  const conninfos = settings.pgbouncer.filter((one) => !isSocketHost(keywordOf(one, 'host') ?? ''));
  if (conninfos.length === 0)
    throw new CommandFailure(exitCodes.failed, 'no pool with a TCP address is registered', [
      'On each host: pgkeeper proxy-config --pooler --install',
      'If that is done, connect as a member of pg_monitor: other roles cannot see the pools.',
    ]);
  const { keepaliveTimeMs, keepaliveCount, pgbouncerTimeoutMs } = settings;
  return {
    conninfos,
    silenceSeconds: silenceSecondsOf(keepaliveTimeMs * keepaliveCount, pgbouncerTimeoutMs),
  };
}
