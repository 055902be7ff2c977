/** Lets a master put the marker of its timeline (timeline-marker.ts) and the list of nodes into pgBackRest's archive. */
import type { Logger } from '../../logging.js';
import type { LocalArchiver } from '../../postgres/upkeep/archiver.js';
import { pgBackRestCallOf } from '../../process/archive/pgbackrest-call.js';
import { pushNodes } from '../../process/archive/records.js';
import { Repository } from '../../process/archive/repository.js';
import { pushMarker } from '../../process/archive/timeline-marker.js';
import type { KnownNode } from '../../process/known-nodes.js';
import { postmasterEnvironment } from '../../process/postmaster.js';
import { maskedMessageOf } from '../../text/error-text.js';

export class ArchiveMarker {
  readonly #logger: Pick<Logger, 'info'>;
  #doneFor = '';
  #failedFor = '';
  #running: AbortController | null = null;

  constructor(logger: Pick<Logger, 'info'>) {
    this.#logger = logger;
  }

  interrupt(): void {
    this.#running?.abort();
  }

  /** The archive has lost the marker. */
  reset(): void {
    this.#doneFor = '';
  }

  /** Returns at once. After a failure, the next call tries again. */
  start(
    dataDirectory: string,
    { systemIdentifier, timeline, command }: LocalArchiver,
    nodes: readonly KnownNode[],
  ): void {
    const call = pgBackRestCallOf(command);
    const key = JSON.stringify([systemIdentifier, timeline, command, nodes]);
    if (call === null || timeline === null || this.#running !== null || key === this.#doneFor) return;
    this.#running = new AbortController();
    const { signal } = this.#running;
    void postmasterEnvironment(dataDirectory)
      .then(async (environment) => {
        signal.throwIfAborted();
        const writer = new Repository(call, dataDirectory, { environment, signal });
        await pushMarker(writer, dataDirectory, timeline);
        await pushNodes(writer, dataDirectory, nodes);
        this.#doneFor = key;
      })
      .catch((error: unknown) => {
        if (signal.aborted || key === this.#failedFor) return;
        this.#failedFor = key;
        this.#logger.info(
          `could not mark timeline ${timeline} in the archive yet: ${maskedMessageOf(error)}`,
        );
      })
      .finally(() => {
        this.#running = null;
      });
  }
}
