/*
 * Votes, elections and sync changes of three voters, for spin. docs/internals/testing.md gives the bounds.
 *
 * There are no clocks. A worker can take a vote at any time, which ends its holder's session. Sets of voters and of WAL
 * records are bit masks. Each record stands for some commits, and names the cluster state that is in force with it.
 */
#define RECORDS 4 /* the first cluster state, and three more records */
#define ELECTIONS 2
#define NOBODY 3
#define HOLD 3 /* more standbys than there are */

/* Each rule names its invariant, and what takes it out of the simulated core. */
#define MAJORITY (removed != 1) /* I1: the majority is one vote too small */
#define OWN_SESSION (removed != 2) /* I5: statements are sent outside the session that holds the vote */
#define ABOVE_BALLOTS (removed != 3) /* I7: the epoch of an earlier election is used again */
#define HELD_PROMOTION (removed != 4) /* I8: a promotion does not hold commits */
#define HELD_CHANGE (removed != 5) /* I10: every sync change writes the cluster state first, without the commit hold */
#define FLUSH_FIRST (removed != 6) /* I10: a new synchronous set counts before it has flushed the existing WAL */
#define COUNT_MEMBERS (removed != 7) /* I11: one member of R too few is enough */
#define COMPARE_WAL (removed != 8) /* I13: candidates do not compare their logs */
#define READ_WITNESS (removed != 9) /* I14: a candidate ignores a newer cluster state on a witness */
#define ESTABLISH_FIRST (removed != 10) /* I16: sync is weakened before the cluster state is established */
#define CONFIRM (removed != 11) /* I16: a majority of the votes has answered since the cluster state was flushed */

#define BIT(i) (1 << (i))
#define HAS(set, i) (((set) & BIT(i)) != 0)
#define WITHIN(a, b) (((a) & ~(b)) == 0)
#define SIZE(set) (HAS(set, 0) + HAS(set, 1) + HAS(set, 2))
#define THOSE(test, x) ((test(0, x)) + 2 * (test(1, x)) + 4 * (test(2, x)))

/* The test compares these with restriction() and nextSyncStep(). */
#define ENOUGH(here, r, k) (SIZE((here) & (r)) >= SIZE(r) - (k) + COUNT_MEMBERS)
#define STATE_FIRST(r, k, r2, k2) ((k2) < (k) || (k2) == (k) && WITHIN(r, r2))
#define TARGET(r, k, r2, k2) ((k2) < (k) -> (r) | (r2) : (r2))

mtype = { idle, candidate, checked, written, flushed, master };

/* `wal` has all records up to this one. `past` also has those behind a cluster state that came from the witness. */
typedef Record { byte wal, past, state, epoch, writer, r, k };
/* `last` is the last record, and on a witness the cluster state. `c` and `kc` are synchronous_standby_names. */
typedef Voter { byte last, ballot, source, c, kc; bool writable; mtype phase; byte epoch, held, pointed, basis };

Record record[RECORDS];
Voter voter[3];
byte records = 1, elections, acknowledged;
byte newest; /* the newest cluster state on which a master has acted */
byte nodes = 7, removed;
bool seeks_commit;
hidden byte i, m, x, y;

#define ME voter[n]
#define WAL(v) record[voter[v].last].wal
#define STATE(v) record[voter[v].last].state
#define NEWER(a, b) (record[a].epoch > record[b].epoch || record[a].epoch == record[b].epoch && (a) > (b))
#define IS_MAJORITY(set) (SIZE(set) >= 1 + MAJORITY)
#define CONTAINS(v, set) HAS(nodes, v) && WITHIN(set, WAL(v))
#define CONFIRMS(v, id) HAS(nodes, v) && voter[v].source == m && HAS(WAL(v), id)
#define STORES(v, id) v == m || CONFIRMS(v, id) || !HAS(nodes, v) && voter[v].last == id
#define FOLLOWS(v, n) HAS(ME.pointed & nodes, v) && (WITHIN(WAL(v), WAL(n)) || !COMPARE_WAL)
#define IS_AHEAD(v, n) HAS(ME.held & nodes, v) && NEWER(voter[v].last, ME.last)
#define OUTVOTES(v, n) voter[v].ballot > ME.epoch || record[voter[v].last].epoch > ME.epoch
#define LEADS (ME.phase == written || ME.phase == flushed || ME.phase == master)
#define MEMBERS_HAVE(id) (SIZE(THOSE(CONFIRMS, id) & record[id].r) >= record[id].k)
#define KEEPS_PROMISE(id) (SIZE(THOSE(CONTAINS, acknowledged) & record[id].r) >= record[id].k)

inline check_guarantees() {
  x = record[newest].writer;
  assert(CONTAINS(x, acknowledged)); /* S2 */
  assert(KEEPS_PROMISE(newest)); /* S4 */
  y = STATE(x);
  assert(record[y].epoch != record[newest].epoch || KEEPS_PROMISE(y)) /* S4, for a change under way */
}

/*
 * A server acknowledges, and its worker sees a flush, as soon as they can. A delay would only leave out behaviours, because
 * neither is ever taken back.
 */
inline acknowledge(server) {
  m = server;
  if
  :: voter[m].writable ->
     for (i : 0 .. records - 1) {
       y = THOSE(CONFIRMS, i) & voter[m].c;
       if
       :: record[i].writer == m && HAS(WAL(m), i) && SIZE(y) >= voter[m].kc ->
          acknowledged = acknowledged | record[i].wal;
          assert(!seeks_commit || m == 0 || voter[m].kc == 0)
       :: else
       fi
     }
     x = STATE(m);
     y = THOSE(STORES, x);
     y = IS_MAJORITY(y) && (record[x].epoch == record[newest].epoch || MEMBERS_HAVE(x)) || !ESTABLISH_FIRST;
     voter[m].phase = (voter[m].phase == written && y -> flushed : voter[m].phase)
  :: else
  fi;
  check_guarantees()
}

/* The holder gives up its election, unless it has passed the last check and keeps its local vote. */
inline take_votes(set) {
  for (i : 0 .. 2) {
    if
    :: (voter[i].held & (set)) != 0 && OWN_SESSION ->
       voter[i].phase = idle; voter[i].epoch = 0; voter[i].held = 0; voter[i].pointed = 0; voter[i].basis = 0
    :: else
    fi
  }
  skip
}

inline enter(next) { ME.phase = next; ME.held = 0; ME.pointed = 0; ME.basis = 0 }

inline hold_commits() { ME.c = 0; ME.kc = HOLD }

inline append(state_id, members, needed) {
  record[records].state = state_id;
  record[records].r = members;
  record[records].k = needed;
  record[records].wal = WAL(n) | BIT(records);
  record[records].past = record[ME.last].past | record[ME.basis].past | BIT(records);
  record[records].epoch = ME.epoch;
  record[records].writer = n;
  ME.last = records;
  records++
}

/* A standby flushes the next record of a server whose WAL continues its own. */
#define CAN_STREAM(from) (!ME.writable && WAL(n) != WAL(from) && WITHIN(WAL(n), WAL(from)))
inline stream(from) {
  x = WAL(from) & ~WAL(n);
  do :: HAS(x, ME.last) -> break :: else -> ME.last++ od;
  acknowledge(from)
}

/* The candidate's steps 2 and 4 in SPEC.md. A writable server claims. */
inline stand(set) {
  elections < ELECTIONS && records < RECORDS && IS_MAJORITY(set) ->
  elections++;
  take_votes(set);
  enter(candidate);
  ME.held = set;
  ME.pointed = BIT(n);
  x = 0;
  for (i : 0 .. 2) {
    x = (HAS(set, i) && record[voter[i].last].epoch > x -> record[voter[i].last].epoch : x);
    x = (HAS(set, i) && voter[i].ballot > x && ABOVE_BALLOTS -> voter[i].ballot : x)
  }
  ME.epoch = x + 1;
  hold_commits()
}

inline point(v) {
  ME.phase == candidate && HAS(ME.held & ~ME.pointed, v) && !voter[v].writable ->
  voter[v].ballot = ME.epoch;
  voter[v].source = (HAS(nodes, v) -> n : voter[v].source);
  ME.pointed = ME.pointed | BIT(v)
}

inline catch_up(v) { ME.phase == candidate && (IS_AHEAD(v, n)) && !voter[v].writable && CAN_STREAM(v) -> stream(v) }

/* Step 6. */
inline check_members() {
  ME.phase == candidate && records < RECORDS && ME.pointed == ME.held && (THOSE(IS_AHEAD, n) == 0 || !COMPARE_WAL) ->
  x = (READ_WITNESS && HAS(ME.held & ~nodes, 2) && NEWER(STATE(2), STATE(n)) -> STATE(2) : STATE(n));
  y = THOSE(FOLLOWS, n);
  if
  :: record[x].epoch < ME.epoch && (!ME.writable || record[x].writer == n) &&
       (HAS(y, record[x].writer) || ENOUGH(y, record[x].r, record[x].k)) ->
     ME.basis = x;
     ME.held = BIT(n);
     ME.pointed = y & ~BIT(n);
     ME.phase = checked
  :: else
  fi;
  skip
}

/* Steps 7 and 8. Only the local vote is certain by now. A claim keeps R and k. */
inline write_epoch() {
  ME.phase == checked && records < RECORDS ->
  for (i : 0 .. records - 1) { assert(record[i].epoch != ME.epoch) } /* I6 */
  x = (ME.writable -> record[ME.basis].r : ME.pointed);
  y = (ME.writable -> record[ME.basis].k : ME.pointed != 0);
  append(records, x, y);
  ME.kc = (ME.writable || HELD_PROMOTION -> HOLD : 0);
  ME.writable = true;
  ME.source = NOBODY;
  ME.ballot = ME.epoch;
  enter(written);
  acknowledge(n)
}

/* A master re-points a standby, or gives the witness its cluster state. */
inline reconcile(v) {
  LEADS && !voter[v].writable && !(OUTVOTES(v, n)) ->
  take_votes(BIT(v));
  m = n;
  x = STATE(n);
  if
  :: HAS(nodes, v) -> voter[v].source = n
  :: !HAS(nodes, v) && MEMBERS_HAVE(x) -> voter[v].last = x
  :: else
  fi;
  acknowledge(n)
}

inline confirm(set) {
  ME.phase == flushed && (IS_MAJORITY(set) && (THOSE(OUTVOTES, n) & (set)) == 0 || !CONFIRM) ->
  take_votes(set);
  x = STATE(n);
  assert(HAS(record[x].past, newest) || HAS(record[newest].past, x)); /* S3 */
  newest = (NEWER(x, newest) -> x : newest);
  ME.phase = master;
  ME.c = record[x].r;
  ME.kc = record[x].k;
  acknowledge(n)
}

/* Writes R and k by either path. Under the commit hold, the new members must have all WAL first. */
inline change_sync(desired, count) {
  ME.phase == master && records < RECORDS && WITHIN(desired, nodes) ->
  x = STATE(n);
  m = n;
  y = THOSE(CONFIRMS, ME.last) & (desired);
  i = STATE_FIRST(record[x].r, record[x].k, desired, count) || !HELD_CHANGE;
  if
  :: (i || SIZE(y) >= count || !FLUSH_FIRST) && (count > 0 && desired != record[x].r || count != record[x].k) ->
     if :: i :: else -> hold_commits() fi;
     y = TARGET(record[x].r, record[x].k, desired, count);
     append(records, y, count);
     ME.phase = written;
     acknowledge(n)
  :: else
  fi;
  skip
}

/* The worker and the server of node n. The other voters are a and b. */
proctype node(byte n, a, b) {
end:
  do
  :: d_step { ME.source != NOBODY && CAN_STREAM(ME.source) -> stream(ME.source) }
  :: d_step { stand(BIT(n)) }
  :: d_step { stand((BIT(n) | BIT(a))) }
  :: d_step { stand((BIT(n) | BIT(b))) }
  :: d_step { stand(7) }
  :: d_step { point(a) }
  :: d_step { point(b) }
  :: d_step { catch_up(a) }
  :: d_step { catch_up(b) }
  :: d_step { check_members() }
  :: d_step { write_epoch() }
  :: d_step { reconcile(a) }
  :: d_step { reconcile(b) }
  :: d_step { confirm(BIT(n)) }
  :: d_step { confirm((BIT(n) | BIT(a))) }
  :: d_step { confirm((BIT(n) | BIT(b))) }
  :: d_step { change_sync(0, 0) }
  :: d_step { change_sync(BIT(a), 1) }
  :: d_step { change_sync(BIT(b), 1) }
  :: d_step { change_sync((BIT(a) | BIT(b)), 1) }
  :: d_step { change_sync((BIT(a) | BIT(b)), 2) }
  :: d_step { LEADS && records < RECORDS -> append(STATE(n), 0, 0); acknowledge(n) } /* a client commits */
  :: d_step { ME.writable && records < RECORDS -> ME.writable = false; ME.epoch = 0; hold_commits(); enter(idle) } /* a fence */
  od
}

#ifdef TABLE
init {
  byte r, k, r2, k2;
  for (r : 0 .. 7) { for (k : 0 .. SIZE(r)) { for (r2 : 0 .. 7) { for (k2 : 0 .. SIZE(r2)) {
    printf("case %d %d %d %d %d %d %d\n", r, k, r2, k2, ENOUGH(r2, r, k), STATE_FIRST(r, k, r2, k2), TARGET(r, k, r2, k2))
  } } } }
}
#else
/* Node 0 is the master of epoch 0, with every other node in R and k = 1. */
init {
  atomic {
    c_code { now.nodes = atoi(getenv("NODES")); now.removed = atoi(getenv("REMOVED")); now.seeks_commit = atoi(getenv("SEEKS_COMMIT")); };
    d_step {
      for (i : 1 .. 2) { voter[i].phase = idle; voter[i].kc = HOLD }
      record[0].wal = 1; record[0].past = 1; record[0].r = nodes - 1; record[0].k = 1;
      voter[0].phase = master; voter[0].writable = true; voter[0].source = NOBODY; voter[0].c = nodes - 1; voter[0].kc = 1;
      acknowledged = 1
    }
    run node(0, 1, 2);
    run node(1, 0, 2);
    if :: HAS(nodes, 2) -> run node(2, 0, 1) :: else fi
  }
}
#endif
