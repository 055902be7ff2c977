/*-------------------------------------------------------------------------
 *
 * gate_open.c
 *	  Tells whether the lease or the permit opens the gate, and waits for that.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "replication/syncrep.h"
#include "storage/latch.h"

#include "commit.h"
#include "gate.h"
#include "permit.h"
#include "standbys.h"

/* A wait compares the clock with its deadline this often. */
#define GATE_WAIT_SLICE_MS 100

/* A permit opens the gate only for what the standbys can confirm. */
bool
GateIsOpen(bool needs_lease)
{
	return GateHasLease() || (!needs_lease && PermitIsValid());
}

/*
 * The second check of commit.c without a wait, for flushed WAL, and as if
 * synchronous_commit were on.
 */
bool
GateMayAcknowledge(XLogRecPtr lsn)
{
	if (!GateIsArmed())
		return true;
	if (GateHasStandbyNames() && !StandbysHave(lsn, SYNC_REP_WAIT_FLUSH))
		return false;
	return GateHasLease() || (PermitConfirmed() >= lsn && PermitIsValid());
}

/*
 * ConditionVariableTimedSleep() would exit if the postmaster died, and that is
 * a PANIC after the commit record.
 */
void
GateSleep(long timeout_ms, uint32 wait_event)
{
	int			events = WaitLatch(MyLatch,
								   WL_LATCH_SET | WL_TIMEOUT | WL_POSTMASTER_DEATH,
								   timeout_ms, wait_event);

	ResetLatch(MyLatch);
	if (events & WL_POSTMASTER_DEATH)
	{
		ProcDiePending = true;
		InterruptPending = true;
	}
}

/*
 * Returns true as soon as the gate is open, and false if it stays closed for
 * too long.  The wait can be cancelled unless the caller holds interrupts.
 */
bool
GateWait(bool needs_lease)
{
	uint64		deadline;
	bool		is_open;

	if (GateIsOpen(needs_lease))
		return true;

	deadline = GateNow() + pg_atomic_read_u32(&gate_shared->wait_ms);
	do
	{
		CHECK_FOR_INTERRUPTS();
		ConditionVariablePrepareToSleep(&gate_shared->changed);
		if (!GateIsOpen(needs_lease))
			GateSleep(GATE_WAIT_SLICE_MS, PG_WAIT_EXTENSION);
		ConditionVariableCancelSleep();
		is_open = GateIsOpen(needs_lease);
	} while (!is_open && !ProcDiePending && GateNow() < deadline);
	return is_open;
}

void
GateReportClosed(void)
{
	uint64		until = pg_atomic_read_u64(&gate_shared->open_until);
	uint64		now = GateNow();

	if (PermitIsValid())
		ereport(ERROR,
				(errcode(ERRCODE_READ_ONLY_SQL_TRANSACTION),
				 errmsg("cannot run this statement while the pgkeeper worker has no lease"),
				 errdetail("Statements of this kind can have effects that a rollback does not undo. "
						   "Other transactions commit as long as the standbys confirm them."),
				 errhint("Run \"pgkeeper status\", and start the worker on this host.")));
	ereport(ERROR,
			(errcode(ERRCODE_READ_ONLY_SQL_TRANSACTION),
			 errmsg("cannot commit because the commit gate of pgkeeper is closed"),
			 until == 0 ?
			 errdetail("No pgkeeper worker has confirmed that this server is the master. Another node may be.") :
			 errdetail("The lease of this server ended %.1f s ago. Another node may be the master.",
					   now > until ? (now - until) / 1000.0 : 0.0),
			 errhint("Run \"pgkeeper status\", and start the worker on this host. "
					 "If you are sure that no other server is the master, run "
					 "ALTER SYSTEM SET pg_keeper.gate = off and then SELECT pg_reload_conf().")));
}

const char *
GateShowState(void)
{
	if (!GateIsEnabled())
		return "off";
	if (gate_shared == NULL || !GateIsArmed())
		return "unarmed";
	return GateIsOpen(false) ? "open" : "closed";
}
