/*-------------------------------------------------------------------------
 *
 * progress.c
 *	  Tells standbys that catch up from silent ones.  This confirms no commit.
 *
 * A new sender starts at the beginning of a segment, so its standby first writes
 * WAL that it has already.  That counts for one sender.  The next one counts only
 * beyond that WAL, or a stream that keeps breaking would keep the master for ever.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"

#include "gate.h"
#include "permit.h"
#include "standbys.h"
#include "watcher.h"

typedef struct Standby
{
	XLogRecPtr	last;
	XLogRecPtr	furthest;
	/* The sender that may repeat WAL before "furthest"; 0 = none has yet. */
	int			repeater;
	/* Since StandbysHaveAdvanced() last returned true. */
	bool		has_advanced;
} Standby;

/* In the order of the permit's senders, which changes only under the lease. */
static Standby standbys[PERMIT_MAX_SENDERS];

static void
track(Standby *standby, SenderProgress now)
{
	if (now.written > standby->furthest)
	{
		standby->has_advanced |= standby->furthest != InvalidXLogRecPtr;
		standby->furthest = now.written;
		standby->repeater = 0;
	}
	else if (now.written < standby->furthest && standby->repeater == 0)
	{
		standby->repeater = now.pid;
		standby->has_advanced = true;
	}
	else if (now.pid == standby->repeater && now.written > standby->last)
		standby->has_advanced = true;
	standby->last = now.written;
}

/* True once k standbys have written more.  Beside one that has, those with all WAL count too. */
bool
StandbysHaveAdvanced(void)
{
	SenderProgress progress[PERMIT_MAX_SENDERS] = {0};
	int			advanced = 0;
	int			complete = 0;

	if (GateHasLease())
	{
		memset(standbys, 0, sizeof(standbys));
		return false;
	}
	PermitReadProgress(progress);
	for (int i = 0; i < PERMIT_MAX_SENDERS; i++)
	{
		if (progress[i].pid == 0)
			continue;
		track(&standbys[i], progress[i]);
		if (standbys[i].has_advanced)
			advanced++;
		else if (progress[i].written >= GateFlushPosition())
			complete++;
	}
	if (advanced == 0 || advanced + complete < permit->terms.needed)
		return false;
	for (int i = 0; i < PERMIT_MAX_SENDERS; i++)
		standbys[i].has_advanced = false;
	return true;
}
