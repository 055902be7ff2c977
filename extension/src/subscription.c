/*-------------------------------------------------------------------------
 *
 * subscription.c
 *	  What the commit gate must know about the workers of a subscription.
 *
 * Such a worker acknowledges a commit by confirming it to the publisher, which
 * then never sends it again.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <signal.h>

#include "access/xact.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "replication/logicalworker.h"
#include "replication/origin.h"
#include "replication/worker_internal.h"
#include "storage/lwlock.h"
#include "storage/proc.h"

#include "gate.h"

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
 * Returns true if the worker will confirm an earlier record after the present
 * transaction.  Call it once for each commit.
 *
 * A worker that has just set up its origin confirms all that its predecessor
 * has committed, even if that one was ended while it waited for standbys.
 *
 * A worker replays COMMIT PREPARED and ROLLBACK PREPARED without any hook.  It
 * then commits a transaction that has WAL, but no ID.
 */
bool
GateSubscriptionWillConfirm(void)
{
	static bool has_started = false;
	bool		is_first = !has_started;

	if (!IsLogicalWorker() || !has_origin())
		return false;
	has_started = true;
	return is_first || XactLastRecEnd != InvalidXLogRecPtr;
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
