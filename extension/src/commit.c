/*-------------------------------------------------------------------------
 *
 * commit.c
 *	  Checks the commit gate before and after each commit record.
 *
 * The first check keeps a server without a lease from committing.  The second
 * keeps it from reporting a commit during which the lease ended.  With a permit,
 * the standbys' confirmation takes the place of the lease.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "replication/logicalworker.h"
#include "replication/syncrep.h"
#include "replication/walsender_private.h"
#include "storage/ipc.h"
#include "storage/lwlock.h"
#include "tcop/tcopprot.h"
#include "utils/acl.h"
#include "utils/guc.h"
#if PG_VERSION_NUM >= 160000
#include "utils/guc_hooks.h"
#endif

#include "gate.h"
#include "permit.h"

#define STANDBY_POLL_MS 2
#define MAX_POLL_MS 100
/* After a longer wait, a subscription's publisher may have ended the connection. */
#define MAX_QUICK_WAIT_MS 1000

/* The session's synchronous_commit while a permit has raised it, or else -1. */
static int	own_commit_level = -1;
static uint64 raised_at;

/* The present transaction has done what a rollback would not undo. */
static bool must_commit = false;

/*
 * The worker must write the registry to get a lease at all, and an operator's
 * commands must be able to repair a cluster.  Any client can choose their
 * application_name, so the role must also have the right to give orders.
 * On a server without a free connection, such a session is a WAL sender.
 */
bool
GateIsPgkeeperSession(void)
{
	const char *name = application_name;

	if ((MyBackendType != B_BACKEND && MyBackendType != B_WAL_SENDER) ||
		(strncmp(name, "pgk ", 4) != 0 && strncmp(name, "pgkeeper ", 9) != 0 &&
		 strcmp(name, "pgkeeper") != 0))
		return false;
#if PG_VERSION_NUM >= 150000
	return pg_parameter_aclcheck(GATE_ORDER_NAME, GetSessionUserId(), ACL_SET) == ACLCHECK_OK;
#else
	return superuser_arg(GetSessionUserId());
#endif
}

/*
 * Autovacuum, single-user mode and pg_upgrade acknowledge nothing to a client
 * of the cluster.  Nor does a backend that drops its temporary tables at exit.
 */
static bool
is_exempt(void)
{
	return !IsUnderPostmaster || IsBinaryUpgrade || proc_exit_inprogress ||
		MyBackendType == B_AUTOVAC_WORKER || GateIsPgkeeperSession();
}

static bool
gate_applies(void)
{
	return GateIsArmed() && !is_exempt() && !RecoveryInProgress();
}

/*
 * Waits for the gate, and raises an error if it stays closed.  Returns false if
 * the gate does not apply to this process.
 */
bool
GateAsk(bool needs_lease)
{
	if (!gate_applies())
		return false;
	if (GateIsOpen(needs_lease))
		return true;
	while (!GateWait(needs_lease))
	{
		CHECK_FOR_INTERRUPTS();

		/*
		 * A worker that has copied a table drops its slot before it commits,
		 * so it could not try again.
		 */
		if (!IsLogicalWorker())
			GateReportClosed();
	}
	GateRestartSubscriptionOnError();
	return true;
}

/*
 * If the gate closes while such a statement runs, an error at its commit would
 * leave it half done.  So it commits, and only the second check remains.  In a
 * transaction block, the commit is a statement of its own, and is checked.
 */
void
GateBeforeIrreversible(void)
{
	if (GateAsk(true) && !IsTransactionBlock())
		must_commit = true;
}

/* The hook chooses the queue in which a commit waits. */
static void
set_commit_level(int level)
{
	assign_synchronous_commit(level, NULL);
	synchronous_commit = level;
}

/* The first check.  Returns true if GateAfterCommit() must follow. */
bool
GateBeforeCommit(void)
{
	if (!(must_commit ? gate_applies() : GateAsk(false)))
		return false;

	/*
	 * Only PostgreSQL's own wait keeps the rows invisible until the standbys
	 * have them.  A retry could otherwise succeed on a row that is then lost.
	 */
	if (synchronous_commit < SYNCHRONOUS_COMMIT_REMOTE_FLUSH && PermitIsValid() && !GateHasLease())
	{
		own_commit_level = synchronous_commit;
		raised_at = GateNow();
		set_commit_level(SYNCHRONOUS_COMMIT_REMOTE_FLUSH);
	}
	GateIgnoreCancel();
	return true;
}

/* Undoes GateBeforeCommit(), before PostgreSQL restores the transaction's settings. */
static void
end_wait_for_standbys(void)
{
	if (own_commit_level >= 0)
		set_commit_level(own_commit_level);
	own_commit_level = -1;
	GateAllowCancel();
}

/* Only WAL senders advance these positions.  Only a commit waits for replay. */
static bool
standbys_have(XLogRecPtr lsn, bool is_commit)
{
	int			mode = SYNC_REP_WAIT_FLUSH;
	XLogRecPtr	confirmed;

	if (synchronous_commit == SYNCHRONOUS_COMMIT_REMOTE_WRITE)
		mode = SYNC_REP_WAIT_WRITE;
	else if (synchronous_commit == SYNCHRONOUS_COMMIT_REMOTE_APPLY && is_commit)
		mode = SYNC_REP_WAIT_APPLY;
#ifdef PG_HAVE_8BYTE_SINGLE_COPY_ATOMICITY
	confirmed = ((volatile WalSndCtlData *) WalSndCtl)->lsn[mode];
#else
	LWLockAcquire(SyncRepLock, LW_SHARED);
	confirmed = WalSndCtl->lsn[mode];
	LWLockRelease(SyncRepLock);
#endif
	return confirmed >= lsn;
}

/*
 * PostgreSQL's wait for standbys may have ended too early, or never begun: the
 * checkpointer was late (standby_names.c), or a cancel request came just before
 * the commit (cancel.c).  So wait again, and poll while PostgreSQL sees nothing
 * to wait for.
 */
static void
wait_for_standbys(XLogRecPtr lsn, bool is_commit)
{
	for (bool is_first = true;
		 !ProcDiePending && GateIsArmed() && GateNeedsStandbys() && !standbys_have(lsn, is_commit);
		 is_first = false)
	{
		if (!is_first)
			GateSleep(STANDBY_POLL_MS);
		SyncRepWaitForLSN(lsn, is_commit);
	}
}

/*
 * The record is written, so an error is no longer possible.  A lost connection
 * tells the client that the outcome is unknown.
 */
static void
end_without_answer(void)
{
	whereToSendOutput = DestNone;
	ereport(LOG,
			(errmsg("ending the session without an answer because the commit gate of pgkeeper closed during its commit"),
			 errdetail("The transaction has committed on this server, but the next master may lack it.")));
	ProcDiePending = true;
	InterruptPending = true;
}

/*
 * Returns true once there is a lease, or the permitted senders have confirmed
 * the record.  Sets *is_late if that took more than a moment.
 */
static bool
wait_to_answer(XLogRecPtr lsn, bool *is_late)
{
	for (int pause_ms = 1; !GateHasLease(); pause_ms = Min(MAX_POLL_MS, 2 * pause_ms))
	{
		if (!PermitIsValid())
		{
			*is_late = true;
			if (!GateWait(false))
				return false;
			continue;
		}
		/* The lease may have ended during a commit with synchronous_commit = off. */
		XLogFlush(lsn);
		if (PermitConfirmed() >= lsn && PermitIsValid())
			return true;
		if (ProcDiePending)
			return false;
		*is_late |= pause_ms == MAX_POLL_MS;
		GateSleep(pause_ms);
	}
	return true;
}

/* The second check.  Interrupts must be held. */
void
GateAfterCommit(XLogRecPtr lsn, bool is_commit)
{
	bool		is_late = own_commit_level >= 0 && GateNow() - raised_at > MAX_QUICK_WAIT_MS;

	wait_for_standbys(lsn, is_commit);
	end_wait_for_standbys();

	/*
	 * A termination or the postmaster's death has cut that wait short.  For
	 * the latter PostgreSQL raises no interrupt, so a subscription's worker
	 * would go on and confirm the commit.
	 */
	if (ProcDiePending)
	{
		whereToSendOutput = DestNone;
		InterruptPending = true;
	}
	if (!wait_to_answer(lsn, &is_late))
		end_without_answer();
	if (is_late || ProcDiePending)
		GateRestartSubscriptionOnError();
}

XLogRecPtr
GateFlushPosition(void)
{
#if PG_VERSION_NUM >= 150000
	return GetFlushRecPtr(NULL);
#else
	return GetFlushRecPtr();
#endif
}

/*
 * A transaction without an ID or without WAL has changed nothing that a standby
 * gets.  PostgreSQL does not wait for it either.
 */
static bool
has_written(void)
{
	return TransactionIdIsValid(GetTopTransactionIdIfAny()) &&
		XactLastRecEnd != InvalidXLogRecPtr;
}

void
GateXactCallback(XactEvent event, void *arg)
{
	/* The transaction has passed the first check, and needs the second. */
	static bool is_gated = false;
	static bool has_commit_record = false;

	switch (event)
	{
		case XACT_EVENT_PRE_COMMIT:
			has_commit_record = has_written();
			is_gated = (GateSubscriptionWillConfirm() || has_commit_record) &&
				GateBeforeCommit();
			break;
		case XACT_EVENT_PRE_PREPARE:
			has_commit_record = false;
			is_gated = GateBeforeCommit();
			break;
		case XACT_EVENT_COMMIT:
		case XACT_EVENT_PREPARE:
			must_commit = false;
			if (is_gated && has_commit_record)
				GateAfterCommit(XactLastCommitEnd, true);
			else if (is_gated)
				/* The record's end is no longer known, but it is flushed. */
				GateAfterCommit(GateFlushPosition(), false);
			break;
		case XACT_EVENT_ABORT:
			must_commit = false;
			end_wait_for_standbys();
			break;
		default:
			break;
	}
}
