/**
 * The ballot: the epoch for which a primary_conninfo was written, in fallback_application_name (following.ts). It also
 * tells promotions without a row apart: each was fought for in an epoch of its own, under which its nodes were pointed.
 *
 *   pgkeeper:7        counted in the election for epoch 7; what it receives from there on is of that promotion
 *   pgkeeper:7@2:5    the same, and what it has on timeline 2 already is of the promotion that was fought for as epoch 5
 *   pgkeeper:7@2:5@03:6@0:1766600000000  and the server that was started then (ms since 1970) was asked to promote, in epoch 6, and may make
 *                    timeline 3 at any time. Told by zeros, which workers that know nothing of it read over
 */
import { keywordOf } from '../formats/conninfo.js';
import { remembering } from '../formats/memoize.js';

/** Of which promotion a timeline is that no registry row tells. */
export interface Origin {
  readonly timeline: number;
  readonly epoch: number;
  /** It is not made yet: a promotion was asked for, and only the end of the server takes that back. When that server was started (Observation.startedAt). */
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

/** As it stands there; null = none. */
export function ballotTextOf(conninfo: string): string | null {
  const text = keywordOf(conninfo, 'fallback_application_name');
  return text !== undefined && pattern.test(text) ? text : null;
}

/**
 * The same for a server that is being ended: a timeline that it was about to make will never be. One that it has made in the
 * election of its ballot needs no telling, so only the promise goes.
 */
export function ballotTextOfDead(conninfo: string): string | null {
  const { epoch, origins } = read(conninfo);
  if (epoch === 0) return null;
  return ballotText(epoch, made(origins.filter((origin) => origin.epoch !== epoch)));
}

/** The same origins where nothing is to come of them: the server is dead, or it is another one. */
export function made(origins: readonly Origin[]): readonly Origin[] {
  return origins.map(({ timeline, epoch }) => ({ timeline, epoch }));
}

const read = remembering((conninfo: string): Ballot => {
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

/** 0 = none. */
export function ballotOf(conninfo: string): number {
  return read(conninfo).epoch;
}

/** The election that made that timeline, if the registry does not tell; 0 = not known. */
export function originOf(conninfo: string, timeline: number): number {
  const { epoch, origins } = read(conninfo);
  const told = new Set(
    origins.filter((origin) => origin.timeline === timeline).map((origin) => origin.epoch),
  );
  // Followed and promised by the same number: which of the two it has become does not show.
  if (told.size > 0) return told.size > 1 ? 0 : Math.max(...told);
  // A promotion that was promised takes the first number that is free, which may be a later one than was told: then nobody knows.
  return origins.some((origin) => origin.timeline < timeline && origin.epoch !== epoch) ? 0 : epoch;
}

/** What it says of single timelines, made or promised. */
export function toldOrigins(conninfo: string): readonly Origin[] {
  return read(conninfo).origins;
}
