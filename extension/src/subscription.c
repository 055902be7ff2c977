/*-------------------------------------------------------------------------
 *
 * subscription.c
 *	  Keeps a subscription from confirming rows that a failover could lose.
 *
 * A subscription's worker acknowledges a commit by reporting it as flushed to
 * the publisher, which then never sends it again.  By default those commits
 * wait for no standby, and a wait at each would be many times slower.  So the
 * worker goes on applying, and only its report is held back.  The next master
 * asks the publisher for all that follows its own replication origin.
 *
 * PostgreSQL has no hook for this, but the worker reaches the publisher through
 * a table of functions.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <signal.h>

#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/pg_subscription_rel.h"
#include "miscadmin.h"
#include "port/pg_bswap.h"
#include "replication/logicalworker.h"
#include "replication/origin.h"
#include "replication/walreceiver.h"
#include "replication/worker_internal.h"
#include "storage/latch.h"
#include "storage/lwlock.h"
#include "storage/proc.h"
#include "utils/timeout.h"
#include "utils/timestamp.h"
#include "utils/wait_event.h"

#include "commit.h"
#include "gate.h"

/* The protocol's "standby status update". */
#define STATUS_TYPE 'r'
#define STATUS_FLUSHED_AT 9
#define STATUS_TIME_AT 25
#define STATUS_WANTS_REPLY_AT 33
#define STATUS_SIZE 34

#define MAX_POLL_MS 20
/* An idle worker wakes by itself this often, and only then notices a silent publisher. */
#define WORKER_NAP_MS 1000

/* Its members have the names of macros, so a call needs parentheses. */
static const WalReceiverFunctionsType *plain;
static WalReceiverFunctionsType wrapped;

/* The worker's last status update. */
static char status[STATUS_SIZE];

/* Positions in the publisher's WAL: confirmed <= held <= flushed. */
static XLogRecPtr flushed = InvalidXLogRecPtr;
static XLogRecPtr held = InvalidXLogRecPtr;
static XLogRecPtr confirmed = InvalidXLogRecPtr;

/* This server's WAL up to here has all commits up to "held". */
static XLogRecPtr held_until;
static uint64 held_since;

static TimeoutId wake_timeout;

static bool
has_origin(void)
{
#if PG_VERSION_NUM >= 190000
	return replorigin_xact_state.origin != InvalidReplOriginId;
#else
	return replorigin_session_origin != InvalidRepOriginId;
#endif
}

/* The caller must hold LogicalRepWorkerLock. */
static LogicalRepWorker *
find_leader(void)
{
#if PG_VERSION_NUM >= 190000
	return logicalrep_worker_find(WORKERTYPE_APPLY, MyLogicalRepWorker->subid, InvalidOid, true);
#else
	return logicalrep_worker_find(MyLogicalRepWorker->subid, InvalidOid, true);
#endif
}

/*
 * Call this in a worker that has waited for the gate, or that must exit.
 *
 * A waiting worker answers no keepalive, so the publisher may have ended the
 * connection.  With disable_on_error, that error would disable the
 * subscription.  After a FATAL, the launcher only starts a new worker.
 *
 * The leader may be waiting for a worker that copies a table or applies in
 * parallel.  It would meet the same error, or confirm that worker's commit.
 * So it is ended too.
 */
void
GateRestartSubscriptionOnError(void)
{
	LogicalRepWorker *leader;

	if (!IsLogicalWorker())
		return;
	ExitOnAnyError = true;

	LWLockAcquire(LogicalRepWorkerLock, LW_SHARED);
	leader = find_leader();
	if (leader != NULL && leader != MyLogicalRepWorker)
		kill(leader->proc->pid, SIGTERM);
	LWLockRelease(LogicalRepWorkerLock);
}

/*
 * Returns true if more can be confirmed than before.  The held position stays
 * until it is confirmed, or else a busy worker would never confirm any.
 */
static bool
advance_confirmed(void)
{
	XLogRecPtr	before = confirmed;

	while (confirmed < flushed)
	{
		if (held == confirmed)
		{
			held = flushed;
			held_until = GateFlushPosition();
			held_since = GateNow();
		}
		if (!GateMayAcknowledge(held_until))
			break;
		confirmed = held;
	}
	return confirmed > before;
}

static void
put_in_status(int offset, uint64 value)
{
	value = pg_hton64(value);
	memcpy(status + offset, &value, sizeof(value));
}

/* The positions "written" and "applied" stay, because they do not move the slot. */
static void
send_status(WalReceiverConn *conn)
{
	put_in_status(STATUS_FLUSHED_AT, confirmed);
	put_in_status(STATUS_TIME_AT, GetCurrentTimestamp());
	(plain->walrcv_send) (conn, status, STATUS_SIZE);
	status[STATUS_WANTS_REPLY_AT] = false;
}

static void
gate_send(WalReceiverConn *conn, const char *buffer, int nbytes)
{
	uint64		position;

	if (nbytes != STATUS_SIZE || buffer[0] != STATUS_TYPE)
	{
		(plain->walrcv_send) (conn, buffer, nbytes);
		return;
	}
	memcpy(status, buffer, STATUS_SIZE);
	memcpy(&position, buffer + STATUS_FLUSHED_AT, sizeof(position));
	flushed = Max(flushed, pg_ntoh64(position));
	(void) advance_confirmed();
	send_status(conn);
}

static void
wake_worker(void)
{
	SetLatch(MyLatch);
}

/*
 * The worker would repeat its status only after wal_receiver_status_interval,
 * and a publisher may be waiting for it in a commit or a shutdown.  So send what
 * was held back, and wake an idle worker to look again.
 */
static int
gate_receive(WalReceiverConn *conn, char **buffer, pgsocket *wait_fd)
{
	int			length;

	if (advance_confirmed())
		send_status(conn);
	length = (plain->walrcv_receive) (conn, buffer, wait_fd);
	if (length == 0 && confirmed < flushed)
	{
		uint64		waited_ms = GateNow() - held_since;

		if (waited_ms < WORKER_NAP_MS)
			enable_timeout_after(wake_timeout, 1 + waited_ms / 4);
	}
	return length;
}

/* Waits without a limit until no failover can lose the flushed WAL. */
static void
wait_for_flushed_wal(void)
{
	XLogRecPtr	lsn = GateFlushPosition();
	uint64		start = GateNow();

	for (int pause_ms = 1; !GateMayAcknowledge(lsn); pause_ms = Min(MAX_POLL_MS, pause_ms + 1))
	{
		GateSleep(pause_ms, GateIsOpen(false) ? WAIT_EVENT_SYNC_REP : PG_WAIT_EXTENSION);
		CHECK_FOR_INTERRUPTS();
	}
	if (am_tablesync_worker() && GateNow() - start > GATE_QUICK_WAIT_MS)
		GateRestartSubscriptionOnError();
}

/*
 * A new worker reports all that its predecessor has committed as flushed, even
 * if it is not.  With two_phase, the slot also stores the starting point.
 */
static bool
gate_startstreaming(WalReceiverConn *conn, const WalRcvStreamOptions *options)
{
	if (has_origin())
		(void) replorigin_session_get_progress(true);
	wait_for_flushed_wal();
	return (plain->walrcv_startstreaming) (conn, options);
}

/*
 * A worker that has copied a table now drops its slot, and then commits that the
 * table is done.  A master that has the copy without that commit cannot finish
 * the table.  So the standbys must answer just before, and get the commit at once.
 */
static void
gate_endstreaming(WalReceiverConn *conn, TimeLineID *next_tli)
{
	(plain->walrcv_endstreaming) (conn, next_tli);
	if (!am_tablesync_worker() || MyLogicalRepWorker->relstate != SUBREL_STATE_SYNCDONE)
		return;
	XLogFlush(XactLastRecEnd);
	wait_for_flushed_wal();
	ForceSyncCommit();
}

/* Call it at each commit.  A worker has one before it connects. */
void
GateWatchSubscription(void)
{
	if (plain != NULL || WalReceiverFunctions == NULL || !IsLogicalWorker())
		return;
	wake_timeout = RegisterTimeout(USER_TIMEOUT, wake_worker);
	plain = WalReceiverFunctions;
	wrapped = *plain;
	wrapped.walrcv_startstreaming = gate_startstreaming;
	wrapped.walrcv_endstreaming = gate_endstreaming;
	wrapped.walrcv_receive = gate_receive;
	wrapped.walrcv_send = gate_send;
	WalReceiverFunctions = &wrapped;
}
