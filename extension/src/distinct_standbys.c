/*-------------------------------------------------------------------------
 *
 * distinct_standbys.c
 *	  Counts each standby once, however many WAL senders it has.
 *
 * The sender of a broken connection stays until wal_sender_timeout.  If its
 * standby connects again without a slot, PostgreSQL counts both senders, and
 * releases commits with one copy too few.  So where commits wait for several
 * standbys, the gate counts the names.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "common/hashfn.h"
#include "miscadmin.h"
#include "port/atomics.h"
#include "replication/syncrep.h"
#include "replication/walsender.h"
#include "replication/walsender_private.h"
#include "storage/lwlock.h"
#include "storage/proc.h"
#include "storage/shmem.h"
#include "storage/spin.h"
#include "utils/guc_tables.h"
#include "utils/memutils.h"

#include "settings.h"
#include "standbys.h"

/* src/core/model/types.ts has the same text. */
#define COMMIT_HOLD "pgkeeper_hold"

typedef struct SenderNames
{
	/* How many standbys the postmaster's last list of standbys asks for. */
	pg_atomic_uint32 needed;
	/* For each sender: its pid in the upper half, and the hash of its name. */
	pg_atomic_uint64 senders[FLEXIBLE_ARRAY_MEMBER];
} SenderNames;

static SenderNames *shared;
static GucStringAssignHook prev_assign_hook;

/* Room for the names that a commit has counted.  A commit must not allocate. */
static uint32 *counted;

Size
StandbysShmemSize(void)
{
	return MAXALIGN(offsetof(SenderNames, senders) + max_wal_senders * sizeof(pg_atomic_uint64));
}

void
StandbysShmemInit(void)
{
	bool		found;

	LWLockAcquire(AddinShmemInitLock, LW_EXCLUSIVE);
	shared = ShmemInitStruct("pg_keeper standbys", StandbysShmemSize(), &found);
	if (!found)
	{
		pg_atomic_init_u32(&shared->needed, 0);
		for (int i = 0; i < max_wal_senders; i++)
			pg_atomic_init_u64(&shared->senders[i], 0);
		StandbysAssignList(SyncRepStandbyNames);
	}
	LWLockRelease(AddinShmemInitLock);
}

/*
 * The commit hold keeps the count, because a commit that was released just
 * before it may not have been checked yet.
 */
void
StandbysAssignList(const char *names)
{
	if (!IsUnderPostmaster && shared != NULL && SyncRepConfig != NULL && strcmp(names, COMMIT_HOLD) != 0)
		pg_atomic_exchange_u32(&shared->needed, SyncRepConfig->num_sync);
}

/* PostgreSQL compares the names of standbys without their letter case. */
static uint32
hash_name(const char *name)
{
	unsigned char lower[NAMEDATALEN];
	int			length = 0;

	for (; name != NULL && name[length] != '\0' && length < NAMEDATALEN; length++)
		lower[length] = pg_tolower(name[length]);
	return hash_bytes(lower, length);
}

/* The senders have max_wal_senders adjacent PGPROCs, so each gets a place of its own. */
static void
assign_application_name(const char *name, void *extra)
{
	if (prev_assign_hook)
		prev_assign_hook(name, extra);
	if (am_walsender && MyProc != NULL && max_wal_senders > 0)
		pg_atomic_exchange_u64(&shared->senders[(MyProc - ProcGlobal->allProcs) % max_wal_senders],
							   (uint64) MyProcPid << 32 | hash_name(name));
}

void
GateWatchSenderNames(void)
{
	struct config_string *setting = GateStringOf(GateFindSetting("application_name"));

	prev_assign_hook = setting->assign_hook;
	setting->assign_hook = assign_application_name;
	counted = MemoryContextAlloc(TopMemoryContext, max_wal_senders * sizeof(uint32));
}

/* Returns false if the sender has ended, or has no name and so is on no list. */
static bool
find_name(int pid, uint32 *name)
{
	for (int i = 0; i < max_wal_senders; i++)
	{
		uint64		entry = pg_atomic_read_u64(&shared->senders[i]);

		*name = (uint32) entry;
		if (entry >> 32 == (uint64) pid)
			return true;
	}
	return false;
}

/* The pid of the sender if PostgreSQL counts it for that position, or else 0. */
static int
confirming_pid(WalSnd *sender, XLogRecPtr lsn, int mode)
{
	int			pid = 0;

	SpinLockAcquire(&sender->mutex);
	if (sender->sync_standby_priority > 0 &&
		(sender->state == WALSNDSTATE_STREAMING || sender->state == WALSNDSTATE_STOPPING) &&
		(mode == SYNC_REP_WAIT_WRITE ? sender->write :
		 mode == SYNC_REP_WAIT_APPLY ? sender->apply : sender->flush) >= lsn)
		pid = sender->pid;
	SpinLockRelease(&sender->mutex);
	return pid;
}

/*
 * For a position that PostgreSQL counts as confirmed.  It raises no error,
 * because it runs after a commit record.
 */
static bool
distinct_standbys_have(XLogRecPtr lsn, int mode)
{
	int			needed = pg_atomic_read_u32(&shared->needed);
	int			count = 0;

	if (needed < 2)
		return true;
	for (int slot = 0; slot < max_wal_senders && count < needed; slot++)
	{
		int			pid = confirming_pid(&WalSndCtl->walsnds[slot], lsn, mode);
		int			first = 0;

		if (pid == 0 || !find_name(pid, &counted[count]))
			continue;
		while (counted[first] != counted[count])
			first++;
		if (first == count)
			count++;
	}
	return count >= needed;
}

/* Only WAL senders advance these positions. */
bool
StandbysHave(XLogRecPtr lsn, int mode)
{
	XLogRecPtr	confirmed;

#ifdef PG_HAVE_8BYTE_SINGLE_COPY_ATOMICITY
	confirmed = ((volatile WalSndCtlData *) WalSndCtl)->lsn[mode];
#else
	LWLockAcquire(SyncRepLock, LW_SHARED);
	confirmed = WalSndCtl->lsn[mode];
	LWLockRelease(SyncRepLock);
#endif
	return confirmed >= lsn && distinct_standbys_have(lsn, mode);
}
