/** Sync off: the core without one of its waits for a lease (I21). There are two that cover each other in most plays: for silence, and for proof. */
import { one, type Without } from '../scenario.js';

const bothWaits = 'awaitSilence(k, turn, e, oldMaster) || awaitProof(k, turn, e, oldMaster)';

/** A master that was silent for T has no lease. */
export const noProof = one('core/election/voting.js', ' || awaitProof(k, turn, e, oldMaster)', '');

/** Whoever has a majority of the votes goes on at once. */
export const noWait = one('core/election/voting.js', bothWaits, 'false');

/** What was waited for once is not judged again. */
export const waitsOnce = one('core/election/voting.js', bothWaits, `!(e.isOver ||= !(${bothWaits}))`);

/** What the master's worker says on the voters is no sign of life. */
export const noTrace = one(
  'core/links/signs-of-life.js',
  'k.seenByPeerAt = Math.max(k.seenByPeerAt, saidAt);',
  '',
);

/** Only sights of the master's server are waited for. A mistake that the other waits cover up is made in such a core. */
export const sightsAlone = [...noTrace, ...noProof];

/** The lease of a rival is waited for by the own lease_ttl. */
export const rivalsByOwnTtl = one(
  'core/lease/lease.js',
  '?? k.now) + failoverTimeMs(k.settings)',
  '?? k.now) + k.settings.leaseTtlMs',
);

/** It is not asked again in the freeze whether the former master has let go. */
export const remembersLetGo = one(
  'core/election/voting.js',
  'if (hasLetGo(k, e, oldMaster))',
  'if ((e.hasLetGo ||= hasLetGo(k, e, oldMaster)))',
);

/** Nobody gives notice. */
export const noNotice = one('core/lease/notice.js', '|| !mayWaitForLease(k)', '|| true');

export const silenceProves: Without = {
  rule: 'silence is no proof that a lease is over',
  // Who has given notice looks so often that it misses next to nothing.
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
  // The wait for the old master may last until then.
  replacements: [
    ...one('core/election/rivals.js', '=> leaseOverAt(k, name)', '=> Number.NEGATIVE_INFINITY'),
    ...noProof,
  ],
  shows: /^S[13]: |is dead/,
};
