/*-------------------------------------------------------------------------
 *
 * standbys.h
 *	  Which standbys count, and what they have confirmed.
 *
 *-------------------------------------------------------------------------
 */
#ifndef PG_KEEPER_STANDBYS_H
#define PG_KEEPER_STANDBYS_H

#include "access/xlogdefs.h"

#include "versions.h"

/* How far a standby has written the WAL that one sender has sent it. */
typedef struct SenderProgress
{
	int			pid;
	XLogRecPtr	written;
} SenderProgress;

/* distinct_standbys.c */
extern Size StandbysShmemSize(void);
extern void StandbysShmemInit(void);
extern void StandbysAssignList(const char *names);
extern void GateWatchSenderNames(void);
extern bool StandbysHave(XLogRecPtr lsn, int mode);

/* senders.c */
extern XLogRecPtr PermitConfirmed(void);
extern int	PermitCountStreams(void);
extern void PermitFindNewSenders(void);
extern void PermitReadProgress(SenderProgress *progress);

/* standby_names.c */
extern void GateWatchStandbyNames(void);

#endif							/* PG_KEEPER_STANDBYS_H */
