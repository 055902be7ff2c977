/*-------------------------------------------------------------------------
 *
 * spent.c
 *	  Ends a master whose permit is spent, if neither worker nor guard does.
 *
 * Such a server commits nothing, and the standbys elect nobody while it answers.
 * Worker and guard get T first, because they also write the whole fence.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <fcntl.h>
#include <signal.h>
#include <unistd.h>

#include "access/xact.h"
#include "access/xlog.h"
#include "common/file_perm.h"
#include "miscadmin.h"
#include "storage/fd.h"
#include "utils/pidfile.h"

#include "gate.h"
#include "permit.h"
#include "watcher.h"

/* A fast shutdown ends the watcher, but a smart one does not. */
static bool
is_shutting_down(void)
{
	FILE	   *file = AllocateFile("postmaster.pid", "r");
	char		line[MAXPGPATH];
	bool		is_stopping = false;

	if (file == NULL)
		return false;
	for (int number = 1; fgets(line, sizeof(line), file) != NULL; number++)
		if (number == LOCK_FILE_LINE_PM_STATUS)
			is_stopping = strncmp(line, PM_STATUS_STOPPING, strlen(PM_STATUS_STOPPING)) == 0;
	FreeFile(file);
	return is_stopping;
}

/* Standbys' workers poll this server, and none of them could take over.  That includes a pause. */
static bool
has_no_successor(int failover_ms)
{
	int64		since = (int64) GateNow() - failover_ms;

	return (int64) pg_atomic_read_u64(&permit->declined_at) > since &&
		(int64) pg_atomic_read_u64(&permit->polled_at) <= since + failover_ms / 2;
}

/* A worker that has its votes may be unable to reach the gate.  It decides whether a standby is better off. */
static bool
is_attended(int failover_ms)
{
	return GateNow() < pg_atomic_read_u64(&permit->attended_at) + failover_ms;
}

/* The signal comes first, because the disk may hang.  The postmaster gives its children 5 s. */
static void
end_server(void)
{
	sigset_t	all;
	int			file;

	sigfillset(&all);
	sigprocmask(SIG_SETMASK, &all, NULL);
	kill(PostmasterPid, SIGQUIT);
	file = open(STANDBY_SIGNAL_FILE, O_WRONLY | O_CREAT, pg_file_create_mode);
	ereport(LOG,
			(errmsg("the pgkeeper watcher ends this server, because its permit is spent"),
			 file < 0 ? errdetail("Could not create file \"%s\": %m.", STANDBY_SIGNAL_FILE) : 0,
			 errhint("Start the pgkeeper worker on this host. It makes the server rejoin the cluster.")));
	fsync_fname_ext(".", true, false, LOG);
	_exit(2);
}

/* Only the watcher calls it.  It has run for ran_ms since the last call. */
void
EndServerIfSpent(int failover_ms, int ran_ms)
{
	static int64 spent_ms = 0;

	spent_ms = PermitIsSpent() && !GateHasLease() ? spent_ms + ran_ms : 0;
	if (spent_ms >= failover_ms && !is_attended(failover_ms) && !has_no_successor(failover_ms) &&
		!is_shutting_down())
		end_server();
}
