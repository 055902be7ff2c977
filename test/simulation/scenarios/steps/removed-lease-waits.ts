/**
 * Sync off: rule removals for the two waits for a lease (I21). One waits for silence and one for proof, and
 * in most scenarios each covers for the other.
 */
import { one, type Without } from '../scenario.js';

const bothWaits = 'awaitSilence(k, turn, e, oldMaster) || awaitProof(k, turn, e, oldMaster)';

/** The core assumes that a master which was silent for T has no lease. */
export const noProof = one('core/election/voting.js', ' || awaitProof(k, turn, e, oldMaster)', '');

/** A candidate with a majority of the votes goes on at once. */
export const noWait = one('core/election/voting.js', bothWaits, 'false');

/** A wait that has ended once is not checked again. */
export const waitsOnce = one('core/election/voting.js', bothWaits, `!(e.isOver ||= !(${bothWaits}))`);

/** The activity of the master's worker on the voters does not count as a sign of life. */
export const noTrace = one(
  'core/links/signs-of-life.js',
  'k.seenByPeerAt = Math.max(k.seenByPeerAt, loggedAt);',
  '',
);

/**
 * Only contact with the master's server counts. A mistake that the other waits would hide is made in this
 * core.
 */
export const sightsAlone = [...noTrace, ...noProof];

/** A candidate waits for a rival's lease by its own lease_ttl. */
export const rivalsByOwnTtl = one(
  'core/lease/lease.js',
  '?? k.now) + failoverTimeMs(k.settings)',
  '?? k.now) + k.settings.leaseTtlMs',
);

/** The candidate does not check again while re-pointing whether the former master has given up its lease. */
export const remembersLetGo = one(
  'core/election/voting.js',
  'if (hasFormerMasterSteppedDown(k, e, oldMaster))',
  'if ((e.hasFormerMasterSteppedDown ||= hasFormerMasterSteppedDown(k, e, oldMaster)))',
);

/** No worker gives notice. */
export const noNotice = one('core/lease/notice.js', '|| !mayWaitForLease(k)', '|| true');

export const silenceProves: Without = {
  rule: 'silence is no proof that a lease is over',
  // A worker that has given notice polls so often that it misses almost nothing.
  replacements: [...noProof, ...noNotice],
  shows: /^S[13]: |is dead/,
};

export const noticeUnheeded: Without = {
  rule: 'a vote is not renewed under a notice',
  replacements: one('core/links/renewal.js', 'vote === null || underNotice', 'vote === null'),
  shows: /^S[13]: |is dead/,
};

export const rivalsUnawaited: Without = {
  rule: 'the votes are kept until no rival can have a lease',
  // The wait for the old master may last just as long.
  replacements: [
    ...one('core/election/rivals.js', '=> leaseOverAt(k, name)', '=> Number.NEGATIVE_INFINITY'),
    ...noProof,
  ],
  shows: /^S[13]: |is dead/,
};
