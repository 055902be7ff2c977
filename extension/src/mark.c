/*-------------------------------------------------------------------------
 *
 * mark.c
 *	  The file that keeps the commit gate armed across a restart.
 *
 * The file holds its own inode number, and how long a commit may wait.  A
 * copy of it has another inode, and does not count.  So a server that was
 * restored from a backup is plain PostgreSQL until a worker arms it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <sys/stat.h>
#include <unistd.h>

#include "access/xact.h"
#include "storage/fd.h"

#include "gate.h"

#define MARK_FILE "pgkeeper.gate"
#define MARK_TEMP_FILE MARK_FILE ".tmp"

/* Returns the longest wait of a commit, or 0 if the gate is not armed. */
int
GateReadMark(void)
{
	FILE	   *file = AllocateFile(MARK_FILE, "r");
	struct stat st;
	unsigned long long inode;
	int			wait_ms;
	bool		is_valid;

	if (file == NULL)
	{
		if (errno != ENOENT)
			ereport(WARNING,
					(errcode_for_file_access(),
					 errmsg("could not open file \"%s\": %m", MARK_FILE),
					 errdetail("The commit gate is not armed until the pgkeeper worker runs.")));
		return 0;
	}
	is_valid = fscanf(file, "%llu %d", &inode, &wait_ms) == 2 && wait_ms > 0 &&
		fstat(fileno(file), &st) == 0 && inode == st.st_ino;
	FreeFile(file);
	return is_valid ? wait_ms : 0;
}

/* A wait_ms of 0 removes the file.  Failures are reported at elevel. */
bool
GateWriteMark(int wait_ms, int elevel)
{
	FILE	   *file;
	struct stat st;
	bool		is_written;

	if (wait_ms == 0)
		return access(MARK_FILE, F_OK) != 0 || durable_unlink(MARK_FILE, elevel) == 0;

	file = AllocateFile(MARK_TEMP_FILE, "w");
	is_written = file != NULL && fstat(fileno(file), &st) == 0 &&
		fprintf(file, "%llu %d\n", (unsigned long long) st.st_ino, wait_ms) > 0;
	if (file != NULL && FreeFile(file) != 0)
		is_written = false;
	if (!is_written)
	{
		ereport(elevel,
				(errcode_for_file_access(),
				 errmsg("could not write file \"%s\": %m", MARK_TEMP_FILE),
				 errdetail("The commit gate may not be armed after a restart.")));
		return false;
	}
	return durable_rename(MARK_TEMP_FILE, MARK_FILE, elevel) == 0;
}
