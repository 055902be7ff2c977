/*-------------------------------------------------------------------------
 *
 * gate.c
 *	  The state of the commit gate in shared memory.
 *
 * The gate is open until a point in time.  That time is absolute, so an order
 * that arrives late extends nothing.  Its clock also runs while the host is
 * suspended, so the gate is already closed when the host resumes.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <time.h>

#include "access/xact.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "port/atomics.h"
#include "replication/syncrep.h"
#include "replication/walsender.h"
#include "storage/condition_variable.h"
#include "storage/lwlock.h"
#include "storage/shmem.h"

#include "gate.h"
#include "settings.h"

#ifdef CLOCK_BOOTTIME
#define GATE_CLOCK CLOCK_BOOTTIME
#else
#define GATE_CLOCK CLOCK_MONOTONIC
#endif

bool		gate_enabled = true;
GateState  *gate_shared;

uint64
GateNow(void)
{
	struct timespec now;

	clock_gettime(GATE_CLOCK, &now);
	return (uint64) now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

uint64
GateRun(void)
{
	return gate_shared->run;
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

/* T is the longest wait of a commit.  The result is never 0. */
int
GateFailoverMs(void)
{
	int			wait_ms = pg_atomic_read_u32(&gate_shared->wait_ms);

	return Max(1, wait_ms);
}

Size
GateShmemSize(void)
{
	return MAXALIGN(sizeof(GateState));
}

/*
 * Runs at every start, also after a backend has crashed.  An armed server
 * starts closed, because another node may have become master meanwhile.
 */
void
GateShmemInit(void)
{
	bool		found;

	LWLockAcquire(AddinShmemInitLock, LW_EXCLUSIVE);
	gate_shared = ShmemInitStruct("pg_keeper gate", sizeof(GateState), &found);
	if (!found)
	{
		int			wait_ms = GateReadMark();

		gate_shared->run = GateNow();
		pg_atomic_init_u32(&gate_shared->is_enabled, gate_enabled);
		pg_atomic_init_u64(&gate_shared->open_until, 0);
		pg_atomic_init_u32(&gate_shared->wait_ms, wait_ms);
		pg_atomic_init_u32(&gate_shared->marked_ms, wait_ms);
		pg_atomic_init_u32(&gate_shared->standby_names, NAMES_UNSET);
		pg_atomic_init_u32(&gate_shared->keeps_sync, false);
		ConditionVariableInit(&gate_shared->changed);
		GateAssignStandbyNames(SyncRepStandbyNames, StandbyNamesAreUnset());
	}
	LWLockRelease(AddinShmemInitLock);
}

/*
 * A process reads a new setting only between statements, so never while it
 * waits.  The postmaster therefore passes the switch on.  It must take no lock,
 * so it wakes nobody; a wait notices the change after its present slice.
 */
void
GateAssignEnabled(bool is_enabled, void *extra)
{
	if (!IsUnderPostmaster && gate_shared != NULL)
		pg_atomic_write_u32(&gate_shared->is_enabled, is_enabled);
}

/* The same for synchronous_standby_names; see standby_names.c. */
void
GateAssignStandbyNames(const char *names, bool is_unset)
{
	if (!IsUnderPostmaster && gate_shared != NULL)
		pg_atomic_exchange_u32(&gate_shared->standby_names,
							   is_unset ? NAMES_UNSET :
							   names != NULL && names[0] != '\0' ? NAMES_LISTED : NAMES_EMPTY);
}

/*
 * Whether synchronous commits wait for standbys.  If the worker's line is lost,
 * as by ALTER SYSTEM RESET ALL, they wait until it is back.
 */
bool
GateHasStandbyNames(void)
{
	uint32		names = pg_atomic_read_u32(&gate_shared->standby_names);

	pg_read_barrier();
	return names == NAMES_LISTED ||
		(names == NAMES_UNSET && pg_atomic_read_u32(&gate_shared->keeps_sync) != 0);
}

/* Whether a commit of this process must wait for standbys. */
bool
GateNeedsStandbys(void)
{
	return SyncRepRequested() && GateHasStandbyNames();
}

bool
GateIsEnabled(void)
{
	return gate_shared == NULL ? gate_enabled : pg_atomic_read_u32(&gate_shared->is_enabled) != 0;
}

/* A signal handler may call this. */
bool
GateIsArmed(void)
{
	return GateIsEnabled() && pg_atomic_read_u32(&gate_shared->wait_ms) > 0;
}

/* Also true if the gate is not armed. */
bool
GateHasLease(void)
{
	uint64		until;

	if (!GateIsArmed())
		return true;
	pg_read_barrier();
	/* Read the clock last.  A delay in between then errs towards closed. */
	until = pg_atomic_read_u64(&gate_shared->open_until);
	return GateNow() < until;
}

static const char *
show_number(uint64 number)
{
	static char text[24];

	snprintf(text, sizeof(text), UINT64_FORMAT, number);
	return text;
}

/* "postgres -C" shows settings without creating shared memory. */
const char *
GateShowRun(void)
{
	return show_number(gate_shared == NULL ? 0 : gate_shared->run);
}

const char *
GateShowClock(void)
{
	return show_number(GateNow());
}
