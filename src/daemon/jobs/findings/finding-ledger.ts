/**
 * Decides when a finding has lasted, and when it has ended. Pages and metrics both follow this, so neither has a
 * threshold of its own. It reads no clock and does no I/O.
 */
import { reserveCodes } from '../../../cluster/diagnosis/expected.js';
import { failedCheckCode } from '../../../cluster/diagnosis/subjects/failed-checks.js';
import type { PublishedDiagnosis, PublishedFinding } from '../../../postgres/reports/diagnosis-file.js';

/** In multiples of the usual delay, which is a minute. */
const delays = { usual: 1, ofLostLease: 0.25, ofWorsening: 3, ofLoad: 15, ofPlannedWork: 60, ofEnd: 0.5 };
/** A healthy cluster has these during a bulk load. */
const loadCodes = [
  'overloaded',
  'far-behind',
  'slow-commits',
  'slow-election',
  'archive-behind',
  'slot-keeps-wal',
];
/** One poll cannot tell these from a hiccup, so they begin as warnings. If they go on, they are problems. */
const worseningCodes = ['archive-failing', 'archive-stalled', 'archive-suspended', 'login-in-doubt'];

function delayOf(code: string): number {
  // After the usual delay, worker_grace would have ended this fault with a failover.
  if (code === 'without-lease') return delays.ofLostLease;
  return loadCodes.includes(code) ? delays.ofLoad : delays.usual;
}

const outageCodes = ['unreachable', 'no-worker'];

export type KnownFinding = Pick<PublishedFinding, 'severity' | 'node' | 'topic' | 'message' | 'fix'> & {
  readonly key: string;
  readonly code: string;
};

interface Entry {
  finding: KnownFinding;
  readonly since: number;
  /** How long it has been present since planned work last explained it. */
  presentMs: number;
  isPlanned: boolean;
  /** For the lack of a reserve: the nodes that have been out meanwhile. */
  readonly outNodes: Set<string | null>;
  /** Since when it is known to be absent. */
  absentSince: number | null;
  isLasting: boolean;
  hasEnded: boolean;
  /** The severity with which some node has announced it, or `unsent` if its page is owed. Unless null, its end is owed too. */
  announcedAs: string | null;
}

const unsent = 'unsent';

export interface Announcement {
  readonly kind: 'lasts' | 'ended';
  readonly finding: KnownFinding;
}

export class FindingLedger {
  readonly #delayMs: number;
  readonly #entries = new Map<string, Entry>();
  #now = 0;

  constructor(delayMs: number) {
    this.#delayMs = delayMs;
  }

  /** Those of the last diagnosis, and those that have lasted and are not known to have ended. */
  get findings(): readonly (KnownFinding & { readonly isLasting: boolean; readonly isExpected: boolean })[] {
    return [...this.#entries.values()]
      .filter(({ absentSince, isLasting, hasEnded }) => !hasEnded && (isLasting || absentSince === null))
      .map(({ finding, isLasting, isPlanned }) => ({
        ...finding,
        isLasting,
        isExpected: isPlanned && !isLasting,
      }));
  }

  /** Another diagnosis is needed soon, to see whether a finding lasts or has ended, or whether an owed page is still true. */
  get isUndecided(): boolean {
    return [...this.#entries.values()].some((entry) => {
      const { absentSince, isLasting, hasEnded, presentMs, isPlanned, announcedAs } = entry;
      if (absentSince !== null) return !hasEnded;
      return isLasting ? announcedAs === unsent : !isPlanned && presentMs <= this.#delayMs;
    });
  }

  /** Call it only with a new diagnosis. While there is none, nothing lasts and nothing ends. */
  take(diagnosis: PublishedDiagnosis, now: number): void {
    for (const entry of this.#entries.values())
      if (entry.absentSince === null) entry.presentMs += now - this.#now;
    this.#now = now;
    const present = new Set(diagnosis.findings.map((one) => this.#see(one, now)));
    this.#followRollingWork(diagnosis);
    for (const [key, entry] of this.#entries) {
      if (present.has(key)) continue;
      const isKnown = !entry.isLasting || isObserved(entry.finding, diagnosis);
      if (isKnown) entry.absentSince ??= now;
      // One that was gone has not come back just because nobody can look. Only the wait for its end starts anew.
      else if (entry.absentSince !== null) entry.absentSince = now;
      entry.hasEnded = isKnown && now - (entry.absentSince ?? now) >= delays.ofEnd * this.#delayMs;
      if (entry.hasEnded && entry.announcedAs === null) this.#entries.delete(key);
    }
  }

  /**
   * Nobody announces a rolling replacement of pods. It takes one node after the other, so the lack of a reserve would add up
   * to a page. That time starts anew when the only node that is out is one that has not been out yet.
   */
  #followRollingWork({ findings }: PublishedDiagnosis): void {
    const isOutage = ({ code = '' }: Pick<PublishedFinding, 'code'>): boolean => outageCodes.includes(code);
    const out = new Set(findings.filter(isOutage).map(({ node }) => node));
    const reserves = [...this.#entries.values()].filter(({ finding }) => reserveCodes.includes(finding.code));
    for (const entry of reserves)
      for (const node of out) {
        if (out.size === 1 && entry.outNodes.size > 0 && !entry.outNodes.has(node)) entry.presentMs = 0;
        entry.outNodes.add(node);
      }
  }

  /** The times of a fault that comes and goes add up, unless it has ended in between. The gaps do not count, or several switchovers would page. */
  #see(published: PublishedFinding, now: number): string {
    const { severity, node, topic, message, fix, code = topic, subject = '', isPlanned } = published;
    const key = JSON.stringify([code, topic, node, subject]);
    const finding = { key, code, severity, node, topic, message, fix };
    const entry = this.#entries.get(key) ?? this.#add(finding, now);
    // Of several findings with one key, the first is the worst.
    if (entry.finding.severity !== 'problem' || severity === 'problem' || !entry.isLasting)
      entry.finding = finding;
    entry.absentSince = null;
    entry.hasEnded = false;
    entry.isPlanned = isPlanned === true;
    if (entry.isPlanned) entry.presentMs = 0;
    const hasLasted = (delay: number): boolean =>
      entry.presentMs >= delay * this.#delayMs || now - entry.since >= delays.ofPlannedWork * this.#delayMs;
    entry.isLasting ||= hasLasted(delayOf(code));
    if (worseningCodes.includes(code) && hasLasted(delays.ofWorsening))
      entry.finding = { ...finding, severity: 'problem' };
    return key;
  }

  #add(finding: KnownFinding, since: number): Entry {
    const times = { since, presentMs: 0, isPlanned: false, absentSince: null };
    const entry = {
      finding,
      ...times,
      isLasting: false,
      hasEnded: false,
      announcedAs: null,
      outNodes: new Set<string | null>(),
    };
    this.#entries.set(finding.key, entry);
    return entry;
  }

  /** What no node has announced yet. A warning that becomes a problem is announced again. */
  due(): readonly Announcement[] {
    return [...this.#entries.values()].flatMap((entry): readonly Announcement[] => {
      const { finding, announcedAs, isLasting, hasEnded, absentSince } = entry;
      if (hasEnded) return [{ kind: 'ended', finding }];
      const isNews =
        announcedAs === null ||
        announcedAs === unsent ||
        (announcedAs !== 'problem' && finding.severity === 'problem');
      return isLasting && absentSince === null && isNews ? [{ kind: 'lasts', finding }] : [];
    });
  }

  /** For a new receiver of the pages, which knows nothing of what lasts. It may be the old one, so the ends stay owed. */
  announceAgain(): void {
    for (const entry of this.#entries.values()) if (entry.announcedAs !== null) entry.announcedAs = unsent;
  }

  /** Takes an announcement whose page has failed. It stays due, and the end is due even if the beginning was never paged. */
  recordUnsent({ finding }: Announcement): void {
    const known = this.#entries.get(finding.key);
    const entry = known ?? this.#add(finding, this.#now);
    if (known === undefined) entry.absentSince = this.#now;
    entry.isLasting = true;
    entry.announcedAs ??= unsent;
  }

  /** Takes an announcement of this node or of another, in their order. */
  record({ kind, finding }: Announcement): void {
    const entry = this.#entries.get(finding.key);
    if (kind === 'lasts') {
      const own = entry ?? this.#add(finding, this.#now);
      own.isLasting = true;
      own.announcedAs = finding.severity;
    } else this.#entries.delete(finding.key);
  }
}

/** A finding is missing also if nobody could look for it. Most need the master, and its worker's reports. */
function isObserved({ node, code }: KnownFinding, diagnosis: PublishedDiagnosis): boolean {
  const { master, unobserved = [], unchecked = [] } = diagnosis;
  const unknown = code === failedCheckCode ? [...unobserved, ...unchecked] : unobserved;
  return master !== null && !unknown.some((name) => name === master || name === node);
}
