/*
 * A master with a permit and four standbys in R, for spin (I37). protocol.pml lets a master acknowledge without a lease
 * too, but it has three voters, no copy of a standby, and no failover that accepts a loss.
 *
 * There are no clocks, so the permit is never spent and the guard never kills. One commit stands for all that the
 * master acknowledges without its lease. Sets of standbys are bit masks.
 */
#define CONFIRMATION (removed != 1) /* I37: a commit without the lease needs the confirmation of k standbys */
#define MAJORITY (removed != 2) /* I37: the master and k standbys must be a majority for a permit */
#define VERIFIED (removed != 3) /* I37: a permit counts only verified senders */
#define POLLS (removed != 4) /* I37: a master resumes only if a majority shows no higher ballot */

#define SIZE(set) (((set) & 1) + ((set) >> 1 & 1) + ((set) >> 2 & 1) + ((set) >> 3 & 1))

byte k, removed;
byte flushed, copies; /* the standbys that have the commit, and the names under which a copy's confirmation counts */
byte master_votes = 15, candidate_votes, polled, pointed;
bool lease = true, permit, acknowledged, promoted, successor_has_commit, seeks_commit;

proctype standby(byte me) {
end:
  do
  :: d_step { !(pointed & me) -> flushed = flushed | me }
  :: d_step { me == 1 && !VERIFIED -> copies = me }
  /* A vote that moves ends its holder's session. The master has its own vote too, and a grant outdates its polls. */
  :: d_step { master_votes = master_votes & ~me; candidate_votes = candidate_votes | me; lease = lease && SIZE(master_votes) >= 2 }
  :: d_step { !lease -> candidate_votes = candidate_votes & ~me; master_votes = master_votes | me; polled = 0 }
  :: d_step { (master_votes & me) && !(pointed & me) -> polled = polled | me }
  :: d_step { (candidate_votes & me) && SIZE(candidate_votes) >= 3 -> pointed = pointed | me }
  od
}

proctype cluster() {
end:
  do
  :: d_step { lease && (2 * (k + 1) > 5 || !MAJORITY) -> permit = true }
  :: d_step { SIZE(master_votes & (POLLS -> polled : 15)) >= 2 -> lease = true }
  :: d_step {
       !lease && permit && (SIZE(flushed | copies) >= k || !CONFIRMATION) ->
       acknowledged = true;
       assert(!seeks_commit)
     }
  /* An operator accepts a loss, so a majority is enough, however many members of R are missing. */
  :: d_step { !promoted && SIZE(pointed) >= 3 -> promoted = true; successor_has_commit = (flushed & pointed) != 0 }
  :: assert(!promoted || !lease) /* S1 */
  :: assert(!promoted || !acknowledged || successor_has_commit) /* S1 and S2 */
  od
}

init {
  atomic {
    c_code { now.removed = atoi(getenv("REMOVED")); now.seeks_commit = atoi(getenv("SEEKS_COMMIT")); };
    select(k : 1 .. 2);
    run standby(1); run standby(2); run standby(4); run standby(8);
    run cluster()
  }
}
