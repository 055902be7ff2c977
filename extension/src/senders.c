/*-------------------------------------------------------------------------
 *
 * senders.c
 *	  What the permitted WAL senders have confirmed.
 *
 * PostgreSQL knows a standby only by its name, so a copy of a standby could
 * keep a cut-off master committing for ever.  A permit therefore counts only the
 * senders that the worker has verified.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "common/ip.h"
#include "pgstat.h"
#include "replication/syncrep.h"
#include "replication/walsender.h"
#include "replication/walsender_private.h"
#include "storage/proc.h"
#include "storage/procarray.h"
#include "storage/spin.h"

#include "permit.h"
#include "standbys.h"

typedef struct SenderState
{
	/* 0 = the slot is free. */
	int			pid;
	WalSndState state;
	/* Invalid unless the sender confirms commits. */
	XLogRecPtr	flushed;
	/* Also valid while it catches up. */
	XLogRecPtr	written;
} SenderState;

/* A standby with another history reports more WAL than it was sent. */
static SenderState
read_sender(int slot)
{
	WalSnd	   *shared = &WalSndCtl->walsnds[slot];
	SenderState sender = {0};

	SpinLockAcquire(&shared->mutex);
	sender.pid = shared->pid;
	sender.state = shared->state;
	if (shared->pid != 0 && shared->state == WALSNDSTATE_STREAMING &&
		shared->sync_standby_priority > 0 && shared->flush <= shared->sentPtr)
		sender.flushed = shared->flush;
	if (shared->pid != 0 && shared->sync_standby_priority > 0 && shared->write <= shared->sentPtr &&
		(shared->state == WALSNDSTATE_STREAMING || shared->state == WALSNDSTATE_CATCHUP))
		sender.written = shared->write;
	SpinLockRelease(&shared->mutex);
	return sender;
}

static bool
is_running(int pid)
{
	for (int slot = 0; slot < max_wal_senders; slot++)
		if (read_sender(slot).pid == pid)
			return true;
	return false;
}

/* The caller must hold the permit's lock. */
static bool
is_permitted(int pid)
{
	for (int i = 0; i < permit->terms.sender_count; i++)
		if (permit->terms.senders[i].pid == pid)
			return true;
	return false;
}

/*
 * The WAL that PostgreSQL counts as flushed, and that enough permitted senders
 * have confirmed.  It raises no error, because it runs after a commit record.
 */
XLogRecPtr
PermitConfirmed(void)
{
	/* In descending order. */
	XLogRecPtr	positions[PERMIT_MAX_SENDERS] = {0};
	XLogRecPtr	confirmed;
	int			count = 0;

	LWLockAcquire(permit->lock, LW_SHARED);
	for (int slot = 0; slot < max_wal_senders && count < PERMIT_MAX_SENDERS; slot++)
	{
		SenderState sender = read_sender(slot);
		int			place;

		if (!is_permitted(sender.pid))
			continue;
		for (place = count++; place > 0 && positions[place - 1] < sender.flushed; place--)
			positions[place] = positions[place - 1];
		positions[place] = sender.flushed;
	}
	confirmed = positions[Max(1, permit->terms.needed) - 1];
	LWLockRelease(permit->lock);

	LWLockAcquire(SyncRepLock, LW_SHARED);
	confirmed = Min(confirmed, WalSndCtl->lsn[SYNC_REP_WAIT_FLUSH]);
	LWLockRelease(SyncRepLock);
	return confirmed;
}

/* Counts all physical streams, because a voter may have come back since the last order. */
int
PermitCountStreams(void)
{
	int			count = 0;

	for (int slot = 0; slot < max_wal_senders; slot++)
	{
		SenderState sender = read_sender(slot);
		PGPROC	   *proc = BackendPidGetProc(sender.pid);

		if (proc != NULL && !OidIsValid(proc->databaseId) &&
			(sender.state == WALSNDSTATE_STREAMING || sender.state == WALSNDSTATE_CATCHUP))
			count++;
	}
	return count;
}

static PgBackendStatus *
find_status(int pid)
{
	for (int i = pgstat_fetch_stat_numbackends(); i > 0; i--)
	{
#if PG_VERSION_NUM >= 160000
		PgBackendStatus *status = &pgstat_get_local_beentry_by_index(i)->backendStatus;
#else
		PgBackendStatus *status = &pgstat_fetch_stat_local_beentry(i)->backendStatus;
#endif

		if (status->st_procpid == pid)
			return status;
	}
	return NULL;
}

/* Fills in the name and the address of that pid.  Returns false unless it is a physical sender. */
static bool
identify(PermittedSender *sender)
{
	PgBackendStatus *status = find_status(sender->pid);
	char		address[NI_MAXHOST] = "local";

	/* A logical sender has a database. */
	if (status == NULL || OidIsValid(status->st_databaseid))
		return false;
	if (status->st_clientaddr.addr.ss_family != AF_UNIX &&
		pg_getnameinfo_all(&status->st_clientaddr.addr, status->st_clientaddr.salen,
						   address, sizeof(address), NULL, 0, NI_NUMERICHOST) != 0)
		return false;
	/* pg_stat_replication shows an IPv6 address without its zone. */
	address[strcspn(address, "%")] = '\0';
	snprintf(sender->address, sizeof(sender->address), "%s", address);
	snprintf(sender->name, sizeof(sender->name), "%s", status->st_appname);
	return true;
}

static bool
succeeds(const PermittedSender *sender, const PermittedSender *permitted)
{
	return strcmp(permitted->address, sender->address) == 0 &&
		pg_strcasecmp(permitted->name, sender->name) == 0 && !is_running(permitted->pid);
}

/* Gives that sender the place of an ended one with its name and address. */
static void
replace_ended_sender(int pid)
{
	PermittedSender sender = {.pid = pid};

	if (!identify(&sender))
		return;
	LWLockAcquire(permit->lock, LW_EXCLUSIVE);
	for (int i = 0; i < permit->terms.sender_count; i++)
		if (succeeds(&sender, &permit->terms.senders[i]))
			permit->terms.senders[i].pid = pid;
	LWLockRelease(permit->lock);
}

/*
 * Fills in the entry of each permitted standby that is connected.  A sender that
 * catches up counts here, but gets no place in the permit.
 */
void
PermitReadProgress(SenderProgress *progress)
{
	for (int slot = 0; slot < max_wal_senders; slot++)
	{
		SenderState state = read_sender(slot);
		PermittedSender sender = {.pid = state.pid};
		bool		catches_up;

		if (state.written == InvalidXLogRecPtr)
			continue;
		catches_up = state.flushed == InvalidXLogRecPtr && identify(&sender);
		LWLockAcquire(permit->lock, LW_SHARED);
		for (int i = 0; i < permit->terms.sender_count; i++)
			if (permit->terms.senders[i].pid == state.pid ||
				(catches_up && succeeds(&sender, &permit->terms.senders[i])))
				progress[i] = (SenderProgress) {state.pid, state.written};
		LWLockRelease(permit->lock);
	}
	pgstat_clear_backend_activity_snapshot();
}

/* Lets standbys count that have connected again.  Only the watcher calls it. */
void
PermitFindNewSenders(void)
{
	for (int slot = 0; slot < max_wal_senders; slot++)
	{
		SenderState sender = read_sender(slot);
		bool		is_known;

		if (sender.flushed == InvalidXLogRecPtr)
			continue;
		LWLockAcquire(permit->lock, LW_SHARED);
		is_known = is_permitted(sender.pid);
		LWLockRelease(permit->lock);
		if (!is_known)
			replace_ended_sender(sender.pid);
	}
	pgstat_clear_backend_activity_snapshot();
}
