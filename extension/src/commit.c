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
#include "executor/instrument.h"
#include "miscadmin.h"
#include "replication/logicalworker.h"
#include "replication/syncrep.h"
#include "storage/ipc.h"
#include "storage/proc.h"
#include "tcop/pquery.h"
#include "tcop/tcopprot.h"
#include "utils/acl.h"
#include "utils/guc.h"
#include "utils/wait_event.h"

#include "commit.h"
#include "gate.h"
#include "permit.h"
#include "standbys.h"

#define MAX_STANDBY_POLL_MS 20
#define MAX_POLL_MS 100

/* The position in the WAL that the standbys must confirm. */
typedef enum Position
{
	COMMIT_END,
	/* The end of the record of COMMIT PREPARED or ROLLBACK PREPARED. */
	FINISH_END,
	FLUSH_POSITION
} Position;

/* What the gate knows of the present transaction. */
typedef struct CommitState
{
	/* It has done what a rollback would not undo. */
	bool		must_commit;
	/* It is a COMMIT PREPARED or a ROLLBACK PREPARED. */
	bool		finishes_prepared;
	/* It has passed the first check, and needs the second. */
	bool		is_admitted;
	/* Other libraries may still write in it, after the gate's last callback. */
	bool		may_write_late;
	/* It had written at that callback, and is not being prepared. */
	bool		has_commit_record;
	/* How many WAL records this process had written at that callback. */
	int64		wal_records;
	/* When a permit raised its synchronous_commit, or else 0. */
	uint64		raised_at;
} CommitState;

static CommitState xact;

/*
 * The worker must write the registry to get a lease at all, and an operator's
 * commands must be able to repair a cluster.  Any client can choose their
 * application_name, so the role must also have the right to give orders.
 * On a server without a free connection, such a session is a WAL sender.  One
 * without a database cannot read that right, and writes nothing.
 */
bool
GateIsPgkeeperSession(void)
{
	const char *name = application_name;

	if ((MyBackendType != B_BACKEND && MyBackendType != B_WAL_SENDER) ||
		!OidIsValid(MyDatabaseId) ||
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
		xact.must_commit = true;
}

/*
 * The gate cannot see whether a logical message is transactional.  On a permit
 * both kinds get a transaction ID, so that the standbys must confirm them.
 */
void
GateBeforeMessage(void)
{
	if (GateAsk(false) && !GateHasLease() && !IsInParallelMode())
		(void) GetTopTransactionId();
}

/*
 * The first check.  It refuses nothing after it has once passed, because another
 * library may have committed elsewhere since.
 */
static void
admit(void)
{
	if (!xact.is_admitted)
		xact.is_admitted = xact.must_commit ? gate_applies() : GateAsk(false);
}

/*
 * Only PostgreSQL's own wait keeps the rows invisible until the standbys have
 * them.  A retry could otherwise succeed on a row that is then lost.
 */
static void
require_wait_for_standbys(void)
{
	if (synchronous_commit < SYNCHRONOUS_COMMIT_REMOTE_FLUSH && PermitIsValid() && !GateHasLease())
	{
		/* Every end of the transaction leaves this level, and restores the value with its source. */
		(void) NewGUCNestLevel();
		(void) set_config_option("synchronous_commit", "on", PGC_USERSET, PGC_S_SESSION,
								 GUC_ACTION_SAVE, true, 0, false);
		xact.raised_at = GateNow();
	}
	if (GateNeedsStandbys())
		GateDeferCancel(xact.finishes_prepared);
}

/* Only a commit waits for replay. */
static int
wait_mode(bool is_commit)
{
	if (synchronous_commit == SYNCHRONOUS_COMMIT_REMOTE_WRITE)
		return SYNC_REP_WAIT_WRITE;
	if (synchronous_commit == SYNCHRONOUS_COMMIT_REMOTE_APPLY && is_commit)
		return SYNC_REP_WAIT_APPLY;
	return SYNC_REP_WAIT_FLUSH;
}

/*
 * PostgreSQL's wait for standbys may have ended too early, or never begun: the
 * checkpointer was late (standby_names.c), or a cancel request came just before
 * the commit (cancel.c).  So wait again, and poll while PostgreSQL sees nothing
 * to wait for.  Its queue allows one process for each position, so only the end
 * of this process's own record may enter it.
 */
static void
wait_for_standbys(XLogRecPtr lsn, Position position)
{
	bool		is_commit = position == COMMIT_END;

	for (int pause_ms = 0;
		 !ProcDiePending && GateIsArmed() && GateNeedsStandbys() && !StandbysHave(lsn, wait_mode(is_commit));
		 pause_ms = Min(MAX_STANDBY_POLL_MS, pause_ms + 1))
	{
		if (pause_ms > 0)
			GateSleep(pause_ms, position == FLUSH_POSITION ? WAIT_EVENT_SYNC_REP : PG_WAIT_EXTENSION);
		if (position != FLUSH_POSITION)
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
		GateDeferCancel(xact.finishes_prepared);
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
		GateSleep(pause_ms, PG_WAIT_EXTENSION);
	}
	return true;
}

/* The second check.  Interrupts must be held. */
static void
confirm(XLogRecPtr lsn, Position position)
{
	bool		is_late = xact.raised_at != 0 && GateNow() - xact.raised_at > GATE_QUICK_WAIT_MS;

	wait_for_standbys(lsn, position);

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

/*
 * A transaction without an ID or without WAL has changed nothing that a standby
 * gets.  PostgreSQL does not wait for it either.  VACUUM has an ID only for the
 * lock with which it truncates a file.
 */
static bool
has_written(void)
{
	return TransactionIdIsValid(GetTopTransactionIdIfAny()) &&
		XactLastRecEnd != InvalidXLogRecPtr && (MyProc->statusFlags & PROC_IN_VACUUM) == 0;
}

/* NOTIFY also takes its ID that late, but writes only the commit record. */
static bool
has_written_late(void)
{
	return xact.may_write_late && TransactionIdIsValid(GetTopTransactionIdIfAny()) &&
		pgWalUsage.wal_records > xact.wal_records + 1;
}

/* Runs before the callbacks of other libraries, and perhaps more than once. */
void
GateBeginCommit(void)
{
	/* A statement that commits again has gone on. */
	if (ActivePortal != NULL)
		GateCheckDeferredCancel();
	if (!has_written())
		return;
	if (registry_gives_way && gate_applies())
		RegistryRefuseOtherWrites();
	admit();
}

/* Runs once for each commit, after the callbacks of all libraries but the earlier ones. */
void
GateBeforeRecord(bool is_prepare, bool has_earlier_libraries)
{
	GateBeginCommit();
	GateWatchSubscription();
	if (is_prepare)
		admit();
	xact.has_commit_record = !is_prepare && has_written();
	xact.may_write_late = !is_prepare && !xact.has_commit_record && has_earlier_libraries && gate_applies();
	xact.wal_records = pgWalUsage.wal_records;
	if (xact.is_admitted || xact.may_write_late)
		require_wait_for_standbys();
}

/* A statement in an earlier library's callback can still be refused. */
void
GateAfterStatement(void)
{
	if (xact.may_write_late && has_written())
		admit();
}

/* Runs after the record, and does nothing the second time.  Interrupts must be held. */
void
GateEndCommit(void)
{
	if (xact.has_commit_record ? xact.is_admitted : has_written_late())
		confirm(XactLastCommitEnd, COMMIT_END);
	else if (xact.is_admitted)
		/* The record's end is no longer known, but it is flushed. */
		confirm(GateFlushPosition(), FLUSH_POSITION);
	GateAllowCancel(false);
	xact = (CommitState) {0};
}

void
GateAbortCommit(void)
{
	GateAllowCancel(true);
	xact = (CommitState) {0};
}

/* COMMIT PREPARED and ROLLBACK PREPARED write their record without any callback. */
void
GateBeforeFinishPrepared(void)
{
	xact.finishes_prepared = true;
	admit();
	if (xact.is_admitted)
		require_wait_for_standbys();
}

void
GateAfterFinishPrepared(void)
{
	HOLD_INTERRUPTS();
	if (xact.is_admitted)
		confirm(XactLastRecEnd, FINISH_END);
	GateAllowCancel(false);
	xact = (CommitState) {0};
	RESUME_INTERRUPTS();
}
