/*-------------------------------------------------------------------------
 *
 * permit.h
 *	  The permit in shared memory.  All times are by the clock of the gate.
 *
 *-------------------------------------------------------------------------
 */
#ifndef PG_KEEPER_PERMIT_H
#define PG_KEEPER_PERMIT_H

#include "access/xlogdefs.h"
#include "port/atomics.h"
#include "storage/lwlock.h"

#include "versions.h"

#define PERMIT_MAX_SENDERS 64

typedef struct PermittedSender
{
	int			pid;
	char		address[64];
	char		name[NAMEDATALEN];
} PermittedSender;

/* src/core/model/permit.ts explains the terms. */
typedef struct PermitTerms
{
	int			hold_ms;
	int			grace_ms;
	int			needed;
	int			needed_for_election;
	int			sender_count;
	PermittedSender senders[PERMIT_MAX_SENDERS];
} PermitTerms;

typedef enum PermitStatus
{
	PERMIT_NONE,
	PERMIT_GIVEN,
	PERMIT_SPENT,
	PERMIT_NO_WATCHER
} PermitStatus;

typedef struct Permit
{
	/* Only the postmaster writes these two, and it must take no lock. */
	pg_atomic_uint32 names_hash;
	pg_atomic_uint32 names_version;

	/* Polls and commits read these without the lock. */
	pg_atomic_uint32 status;
	pg_atomic_uint32 permitted_version;
	pg_atomic_uint32 watcher_pid;
	/* The watcher counts as running before this time.  0 once it has exited. */
	pg_atomic_uint64 watched_until;
	/* When the last lease ends or has ended. */
	pg_atomic_uint64 leased_until;
	/* The last poll of a standby's worker that could take over, and of one that could not. */
	pg_atomic_uint64 polled_at;
	pg_atomic_uint64 declined_at;
	/* The last poll of a master's worker. */
	pg_atomic_uint64 attended_at;
	/* When the worker, which had no lease, last lacked CPU time. */
	pg_atomic_uint64 starved_at;

	/* The lock protects every change of the fields below, and of status. */
	LWLock	   *lock;
	bool		has_watcher;
	bool		probes;
	int64		renewed_at;
	PermitTerms terms;

	/* The watcher's counts.  They are here so that they survive its restart. */
	XLogRecPtr	confirmed;
	int			unconfirmed_ms;
	/* Without a confirmation, other progress of the standbys, or a renewal. */
	int			silent_ms;
	/* Without a renewal, while a successor could be elected. */
	int			unattended_ms;
} Permit;

/* permit.c */
extern Permit *permit;

extern uint32 PermitHashNames(const char *names);
extern void PermitShmemRequest(void);
extern void PermitShmemInit(void);
extern void PermitAssignStandbyNames(const char *names);
extern bool PermitIsValid(void);
extern bool PermitIsSpent(void);
extern const char *PermitShowState(void);

#endif							/* PG_KEEPER_PERMIT_H */
