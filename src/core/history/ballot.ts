/**
 * The ballot: the epoch for which a primary_conninfo was written, kept in fallback_application_name
 * (following.ts). It also tells unrecorded promotions apart. Each belongs to the election for one epoch, and
 * its nodes were re-pointed under that ballot.
 *
 *   pgkeeper:7
 *     The node was counted in the election for epoch 7. WAL that it receives from now on belongs to that
 *     promotion.
 *   pgkeeper:7@2:5
 *     In addition, the WAL that it already has on timeline 2 belongs to the promotion for epoch 5.
 *   pgkeeper:7@2:5@03:6@0:1766600000000
 *     In addition, the server started at that time (ms since 1970) was asked to promote for epoch 6, and may
 *     create timeline 3 at any moment. Zeros mark these parts.
 */
import { keywordOf } from '../formats/conninfo.js';
import { memoize } from '../formats/memoize.js';

/** The election that created a timeline which no cluster state records. */
export interface Origin {
  readonly timeline: number;
  readonly epoch: number;
  /**
   * Set if the promotion was requested but the timeline does not exist yet. Only the end of the server
   * cancels such a request, so the value is that server's start time (Observation.startedAt).
   */
  readonly promisedBy?: number;
}

interface Ballot {
  readonly epoch: number;
  readonly origins: readonly Origin[];
}

const none: Ballot = { epoch: 0, origins: [] };
const pattern = /^pgkeeper:([1-9]\d*)((?:@\d+:\d+)*)$/;

export function ballotText(epoch: number, origins: readonly Origin[] = []): string {
  const promisedBy = origins.find((origin) => origin.promisedBy !== undefined)?.promisedBy;
  return `pgkeeper:${epoch}${origins.map(originText).join('')}${promisedBy === undefined ? '' : `@0:${promisedBy}`}`;
}

function originText({ timeline, epoch, promisedBy }: Origin): string {
  return `@${promisedBy === undefined ? '' : '0'}${timeline}:${epoch}`;
}

/** The ballot as it is written in `conninfo`, or null if there is none. */
export function ballotTextOf(conninfo: string): string | null {
  const text = keywordOf(conninfo, 'fallback_application_name');
  return text !== undefined && pattern.test(text) ? text : null;
}

/**
 * The ballot for a server that is being ended. A timeline that it was about to create will never exist, so
 * the promise is dropped. A timeline that it created in the election of its ballot needs no origin.
 */
export function ballotTextOfDead(conninfo: string): string | null {
  const { epoch, origins } = read(conninfo);
  if (epoch === 0) return null;
  return ballotText(epoch, withoutPromises(origins.filter((origin) => origin.epoch !== epoch)));
}

/** The origins without their promises, for a server that is dead or for another server. */
export function withoutPromises(origins: readonly Origin[]): readonly Origin[] {
  return origins.map(({ timeline, epoch }) => ({ timeline, epoch }));
}

const read = memoize((conninfo: string): Ballot => {
  const [, epoch, told = ''] = pattern.exec(ballotTextOf(conninfo) ?? '') ?? [];
  if (epoch === undefined || !Number.isSafeInteger(Number(epoch))) return none;
  const promisedBy = Number(/@0:(\d+)/.exec(told)?.[1] ?? 0);
  const origins = [...told.matchAll(/@(0?)([1-9]\d*):(\d+)/g)].map(([, zero, timeline, origin]) => ({
    timeline: Number(timeline),
    epoch: Number(origin),
    ...(zero === '0' ? { promisedBy } : {}),
  }));
  return { epoch: Number(epoch), origins };
});

/** The epoch of the ballot, or 0 if there is none. */
export function parseBallotEpoch(conninfo: string): number {
  return read(conninfo).epoch;
}

/** The epoch of the election that created an unrecorded timeline, or 0 if it is unknown. */
export function originOf(conninfo: string, timeline: number): number {
  const { epoch, origins } = read(conninfo);
  const told = new Set(
    origins.filter((origin) => origin.timeline === timeline).map((origin) => origin.epoch),
  );
  // If the node both followed and promised this timeline number, nothing shows which of the two it has.
  if (told.size > 0) return told.size > 1 ? 0 : Math.max(...told);
  // A promised promotion takes the first free number, which may be later than the ballot says. The origin of
  // a later timeline is then unknown.
  return origins.some((origin) => origin.timeline < timeline && origin.epoch !== epoch) ? 0 : epoch;
}

/** The origins that the ballot lists, of both existing and promised timelines. */
export function parseOrigins(conninfo: string): readonly Origin[] {
  return read(conninfo).origins;
}
