/** `pgkeeper history`: prints one line for each change of master. */

import { type ConnectionOptions, conninfoOf } from '../../cluster/connection/connection-options.js';
import { withSession } from '../../cluster/connection/session.js';
import { grantsHint, sqlFailure } from '../../cluster/connection/sql-failure.js';
import { type MasterChange, readHistory, reasonText } from '../../postgres/registry/history.js';
import { CommandFailure, type ExitCode, exitCodes, wrongUsage } from '../../terminal/exit-codes.js';
import { counted, print, printJson, printStderr, tableLines } from '../../terminal/output.js';

export interface HistoryOptions extends ConnectionOptions {
  readonly json?: boolean;
  readonly limit: string;
  readonly verbose?: boolean;
}

const timeoutMs = 30_000;

export async function runHistory(options: HistoryOptions): Promise<ExitCode> {
  if (!/^[1-9]\d{0,8}$/.test(options.limit))
    throw wrongUsage(`--limit ${options.limit}: not a positive number`);
  const limit = Number(options.limit);
  const steps = options.verbose === true;
  const history = await withSession(conninfoOf(options), ({ client }) =>
    readHistory(client, { timeoutMs, limit, steps }).catch((error: unknown) => {
      throw sqlFailure(error);
    }),
  );
  if (history.kind === 'unavailable')
    throw new CommandFailure(
      exitCodes.failed,
      history.message,
      history.cause === 'missing-privilege'
        ? [grantsHint]
        : [
            'If the registry is in another database, name it with -d.',
            'If it is older than this program, "pgkeeper events" shows what happened.',
          ],
    );
  const { changes, hasOlder } = history;
  if (hasOlder) printStderr(`showing only the newest ${counted(limit, 'change')}; use --limit for more`);
  if (options.json === true) printJson(changes.map((change) => jsonOf(change, steps)));
  else if (changes.length === 0) printStderr('the stored events show no change of master');
  else {
    for (const line of historyLines(changes)) print(line);
    const note = orderNote(changes);
    if (note !== null) printStderr(note);
  }
  return exitCodes.done;
}

/** The keys are the columns of the view. */
function jsonOf(change: MasterChange, withSteps: boolean): object {
  const { at, epoch, from, to, reason, downtimeMs, timeline, lsn } = change;
  const row = { at, epoch, old_master: from, new_master: to, reason, downtime_ms: downtimeMs, timeline, lsn };
  const steps = change.steps.map(({ offsetMs, ...step }) => ({ ...step, offset_ms: offsetMs }));
  return withSteps ? { ...row, steps } : row;
}

/** The table, with the steps of each change below its line. */
export function historyLines(changes: readonly MasterChange[]): readonly string[] {
  const [heading = '', ...lines] = tableLines(
    ['time (UTC)', 'epoch', 'from', 'to', 'reason', 'downtime'],
    changes.map(({ at, epoch, from, to, reason, downtimeMs }) => [
      at.slice(0, 19).replace('T', ' '),
      epoch,
      from,
      to,
      reason === null ? null : reasonText(reason),
      downtimeMs === null ? null : downtimeText(downtimeMs),
    ]),
  );
  return [heading, ...changes.flatMap((change, index) => [lines[index] ?? '', ...stepLines(change)])];
}

/** The steps are not sorted by time: if two clocks differ, an effect would then stand before its cause. */
export function orderNote(changes: readonly Pick<MasterChange, 'steps'>[]): string | null {
  const goesBack = changes.some(({ steps }) => steps.some(({ at }, i) => at < (steps[i - 1]?.at ?? at)));
  return goesBack
    ? "the old master's steps come first, and then the new master's, because each node's times are from its own clock"
    : null;
}

function stepLines({ steps }: MasterChange): readonly string[] {
  return steps.map(
    ({ at, node, code, sentence }) =>
      `  ${at.slice(11, 23)}  ${node}  ${code}: ${sentence.replaceAll('\n', '\\n')}`,
  );
}

function downtimeText(ms: number): string {
  if (ms < 1000) return `${ms} ms`;
  if (ms < 120_000) return `${(ms / 1000).toFixed(1)} s`;
  return ms < 7_200_000 ? `${Math.round(ms / 60_000)} min` : `${(ms / 3_600_000).toFixed(1)} h`;
}
