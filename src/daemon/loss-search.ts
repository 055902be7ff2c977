/** The master's worker refuses a switchover that would lose unlogged rows or slots, whoever has requested it. */
import { warningText } from '../cluster/diagnosis/finding.js';
import { awaitLosses } from '../cluster/requests/awaited-losses.js';
import type { Emit, LossSearch } from '../ports.js';
import { queryWithTimeout, withClient } from '../postgres/client/connect.js';
import { hasUnloggedPages } from '../process/unlogged-files.js';
import { maskedMessageOf } from '../text/error-text.js';

export interface LossSearchOptions {
  readonly ownConninfo: string;
  readonly dataDirectory: () => string;
  /** A node that stops requests its own switchover, as soon as this one has ended. */
  readonly isStopping: () => boolean;
}

const answerMs = 10_000;
const consent =
  'To switch over anyway, use pgkeeper switchover --accept-data-loss, or first run SET pg_keeper.accept_data_loss = on';

export function lossSearch(options: LossSearchOptions, emit: Emit): LossSearch {
  return {
    find: (request, target) =>
      void lossAt(options, target)
        .catch((error: unknown) => `the search for unlogged tables has failed: ${maskedMessageOf(error)}`)
        // A turn must not run inside the promise, which would catch the error of a broken invariant.
        .then((loss) =>
          queueMicrotask(() =>
            emit({ kind: 'losses-found', request, refusal: loss && `${loss}. ${consent}` }),
          ),
        ),
  };
}

async function lossAt(
  { ownConninfo, dataDirectory, isStopping }: LossSearchOptions,
  target: string,
): Promise<string | null> {
  const losses = await awaitLosses(ownConninfo, target, () => !isStopping(), { onlyMaster: true });
  const named = losses.filter(({ needsConsent }) => needsConsent).map(warningText);
  if (named.length > 0) return named.join('. ');
  // That search leaves out templates, and databases that refuse the login or are busy.
  const { rows } = await withClient(
    ownConninfo,
    { applicationName: 'pgkeeper', connectTimeoutMs: answerMs },
    (client) => queryWithTimeout(client, 'select oid::text, datname::text from pg_database', [], answerMs),
  );
  for (const { oid, datname } of rows as { readonly oid: string; readonly datname: string }[])
    if (await hasUnloggedPages(dataDirectory(), oid))
      return `unlogged tables of database "${datname}" would be reset by a change of master`;
  return null;
}
