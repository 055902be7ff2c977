/*-------------------------------------------------------------------------
 *
 * standby_start.c
 *	  Makes a standby start as what it was, whoever starts it.
 *
 * This runs before recovery.  A failure stops the start, because the server
 * might otherwise lose commits that it has confirmed.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "access/xact.h"
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "common/controldata_utils.h"
#include "miscadmin.h"
#include "storage/fd.h"

#include "gate.h"
#include "protections.h"

static bool
exists(const char *path)
{
	return access(path, F_OK) == 0;
}

/*
 * Without the file, the server would write its own WAL on its master's
 * timeline.  A promotion removes the file before it has recorded its timeline,
 * so a crash is enough to cause that.
 */
static void
restore_signal_file(void)
{
	int			file = OpenTransientFile(STANDBY_SIGNAL_FILE, O_WRONLY | O_CREAT);

	if (file < 0)
		ereport(FATAL,
				(errcode_for_file_access(),
				 errmsg("could not create file \"%s\": %m", STANDBY_SIGNAL_FILE),
				 errdetail("The commit gate of pgkeeper lets a standby start only as a standby.")));
	CloseTransientFile(file);
	ereport(LOG,
			(errmsg("the commit gate of pgkeeper has restored \"%s\", because this server was a standby",
					STANDBY_SIGNAL_FILE),
			 errhint("Use \"pgkeeper failover\" to make it the master. "
					 "To start it on its own, set pg_keeper.gate = off.")));
}

/* The name of a WAL segment or of a history file begins with its timeline. */
static TimeLineID
timeline_of(const char *name)
{
	TimeLineID	timeline;

	return sscanf(name, "%08X", &timeline) == 1 ? timeline : 0;
}

static TimeLineID
newest_timeline(const ControlFileData *control)
{
	TimeLineID	newest = Max(control->checkPointCopy.ThisTimeLineID, control->minRecoveryPointTLI);
	DIR		   *dir = AllocateDir(XLOGDIR);
	struct dirent *entry;

	while ((entry = ReadDir(dir, XLOGDIR)) != NULL)
		if (IsXLogFileName(entry->d_name))
			newest = Max(newest, timeline_of(entry->d_name));
	FreeDir(dir);
	return newest;
}

/*
 * A standby fetches the history file of a later timeline even if it is past the
 * fork.  After a crash, recovery would turn off at that fork, and drop the WAL
 * beyond it.  Without the file it replays all its WAL first.  It then fetches
 * the file again, and PostgreSQL refuses a fork that it has passed.
 */
static void
remove_later_histories(TimeLineID newest)
{
	DIR		   *dir = AllocateDir(XLOGDIR);
	struct dirent *entry;

	while ((entry = ReadDir(dir, XLOGDIR)) != NULL)
	{
		char		path[MAXPGPATH];

		if (!IsTLHistoryFileName(entry->d_name) || timeline_of(entry->d_name) <= newest)
			continue;
		snprintf(path, sizeof(path), XLOGDIR "/%s", entry->d_name);
		durable_unlink(path, FATAL);
		ereport(LOG,
				(errmsg("the commit gate of pgkeeper has removed \"%s\", because this standby has no WAL of that timeline",
						path)));
	}
	FreeDir(dir);
}

/* A restore from a backup chooses its own timeline, and is left alone. */
void
GateBeforeRecovery(void)
{
	ControlFileData *control;
	bool		is_intact;

	if (!GateIsArmed() || !IsPostmasterEnvironment || IsUnderPostmaster || IsBinaryUpgrade ||
		exists(RECOVERY_SIGNAL_FILE) || exists(BACKUP_LABEL_FILE))
		return;

	control = get_controlfile(DataDir, &is_intact);
	if (is_intact &&
		(control->state == DB_IN_ARCHIVE_RECOVERY || control->state == DB_SHUTDOWNED_IN_RECOVERY))
	{
		if (!exists(STANDBY_SIGNAL_FILE))
			restore_signal_file();
		remove_later_histories(newest_timeline(control));
	}
	pfree(control);
}
