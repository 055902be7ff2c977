/*-------------------------------------------------------------------------
 *
 * permit.c
 *	  Keeps the permit, with which a master commits without its lease.
 *
 * Each order of the worker gives, keeps or withdraws the permit.  It is valid
 * for this run of the server and for one value of synchronous_standby_names,
 * until the watcher finds it spent.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "replication/syncrep.h"
#include "storage/shmem.h"

#include "gate.h"
#include "permit.h"

#define PERMIT_NAME "pg_keeper permit"

Permit	   *permit;

uint32
PermitHashNames(const char *names)
{
	return names == NULL ? 0 : hash_bytes((const unsigned char *) names, strlen(names));
}

void
PermitShmemRequest(void)
{
	RequestAddinShmemSpace(MAXALIGN(sizeof(Permit)));
	RequestNamedLWLockTranche(PERMIT_NAME, 1);
}

void
PermitShmemInit(void)
{
	bool		found;

	LWLockAcquire(AddinShmemInitLock, LW_EXCLUSIVE);
	permit = ShmemInitStruct(PERMIT_NAME, sizeof(Permit), &found);
	if (!found)
	{
		memset(permit, 0, sizeof(Permit));
		pg_atomic_init_u32(&permit->names_hash, PermitHashNames(SyncRepStandbyNames));
		pg_atomic_init_u32(&permit->names_version, 0);
		pg_atomic_init_u32(&permit->status, PERMIT_NONE);
		pg_atomic_init_u32(&permit->permitted_version, 0);
		pg_atomic_init_u32(&permit->watcher_pid, 0);
		pg_atomic_init_u64(&permit->watched_until, 0);
		pg_atomic_init_u64(&permit->leased_until, 0);
		pg_atomic_init_u64(&permit->polled_at, 0);
		pg_atomic_init_u64(&permit->declined_at, 0);
		pg_atomic_init_u64(&permit->attended_at, 0);
		pg_atomic_init_u64(&permit->starved_at, 0);
		permit->lock = &GetNamedLWLockTranche(PERMIT_NAME)->lock;
	}
	LWLockRelease(AddinShmemInitLock);
}

/* A return to the permitted value does not make the permit valid again. */
void
PermitAssignStandbyNames(const char *names)
{
	uint32		hash = PermitHashNames(names);

	if (!IsUnderPostmaster && permit != NULL &&
		pg_atomic_exchange_u32(&permit->names_hash, hash) != hash)
		pg_atomic_fetch_add_u32(&permit->names_version, 1);
}

/* A gate that is switched off enforces no confirmation, so it has no permit. */
bool
PermitIsValid(void)
{
	return pg_atomic_read_u32(&permit->status) == PERMIT_GIVEN && GateIsArmed() &&
		pg_atomic_read_u32(&permit->permitted_version) ==
		pg_atomic_read_u32(&permit->names_version);
}

/* A limit has passed, or the names have changed, and no worker has withdrawn the permit. */
bool
PermitIsSpent(void)
{
	uint32		status = pg_atomic_read_u32(&permit->status);

	return (status == PERMIT_GIVEN || status == PERMIT_SPENT) && GateIsArmed() && !PermitIsValid();
}

static const char *
state_name(bool is_valid, bool has_lease)
{
	uint32		status = pg_atomic_read_u32(&permit->status);

	if (is_valid && !has_lease)
		return "in-use";
	if (is_valid)
		return GateNow() < pg_atomic_read_u64(&permit->watched_until) ? "ready" : "no-watcher";
	if (status == PERMIT_NONE || !GateIsArmed())
		return "none";
	return status == PERMIT_NO_WATCHER ? "no-watcher" : "spent";
}

/* JSON of the type PermitState.  It takes no lock, because every poll reads it. */
const char *
PermitShowState(void)
{
	static char text[192];
	char		left[16] = "null";
	int64		without_lease_ms = 0;
	bool		is_valid;
	bool		has_lease;
	bool		is_starved = false;

	/* "postgres -C" shows settings without creating shared memory. */
	if (permit == NULL)
		return "null";
	is_valid = PermitIsValid();
	has_lease = GateHasLease();
	if (is_valid && !has_lease)
	{
		int64		since_starved_ms = GateNow() - pg_atomic_read_u64(&permit->starved_at);

		without_lease_ms = GateNow() - pg_atomic_read_u64(&permit->leased_until);
		is_starved = since_starved_ms <= Min(without_lease_ms, GateFailoverMs());
		if (permit->unattended_ms > 0 && !is_starved)
			snprintf(left, sizeof(left), "%d",
					 Max(0, permit->terms.grace_ms - permit->unattended_ms));
	}
	snprintf(text, sizeof(text),
			 "{\"state\": \"%s\", \"watcher\": %u, \"withoutLeaseMs\": " INT64_FORMAT
			 ", \"graceMs\": %d, \"graceLeftMs\": %s%s}",
			 state_name(is_valid, has_lease), pg_atomic_read_u32(&permit->watcher_pid),
			 Max(0, without_lease_ms), permit->terms.grace_ms, left,
			 is_starved ? ", \"isStarved\": true" : "");
	return text;
}
