/*-------------------------------------------------------------------------
 *
 * watcher.c
 *	  The background worker that spends the permit, and reports on it.
 *
 * The watcher counts only time in which it ran itself, so a stall of the whole
 * host spends nothing.
 *
 * Its report is its name in the kernel, which the guard reads from /proc without
 * a login or a disk (src/process/watcher.ts).  Unlike a process title, no client
 * can set that name, and no setting changes it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <time.h>
#include <unistd.h>
#ifdef __linux__
#include <dlfcn.h>
#include <fcntl.h>
#include <sys/prctl.h>
#endif

#include "access/xact.h"
#include "access/xlog.h"
#include "access/xloginsert.h"
#include "catalog/pg_control.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/bgworker.h"
#include "postmaster/interrupt.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "tcop/tcopprot.h"
#include "utils/guc.h"
#include "utils/wait_event.h"

#include "gate.h"
#include "permit.h"
#include "standbys.h"
#include "watcher.h"

#define WATCHER_NAME "pgkeeper watcher"
#define REPORT_TICK_MS 20
#define MAX_SLEEP_MS 1000
#define MAX_COUNT_MS (PG_INT32_MAX / 2)

extern PGDLLEXPORT void GateWatcherMain(Datum run);

/* The file from which the postmaster has loaded this module, or else -1. */
static int	library_fd = -1;

/*
 * PostgreSQL looks for a worker's library at each start of the worker.  By then
 * the name may lead to another file or to none, and a path may be too long for
 * the registration.  So every process inherits the open file, and PostgreSQL
 * recognizes it as loaded by its inode.
 */
void
WatcherOpenLibrary(void)
{
#ifdef __linux__
	Dl_info		library;

	if (dladdr(&library_fd, &library) != 0)
		library_fd = open(library.dli_fname, O_RDONLY | O_CLOEXEC);
#endif
}

/* Returns false if max_worker_processes is exhausted, or there is no /proc. */
bool
WatcherStart(void)
{
#ifdef __linux__
	BackgroundWorker worker = {
		.bgw_name = WATCHER_NAME,
		.bgw_type = WATCHER_NAME,
		.bgw_flags = BGWORKER_SHMEM_ACCESS | BGWORKER_BACKEND_DATABASE_CONNECTION,
		.bgw_start_time = BgWorkerStart_RecoveryFinished,
		.bgw_restart_time = 1,
		.bgw_function_name = "GateWatcherMain",
	};

	worker.bgw_main_arg = UInt32GetDatum((uint32) GateRun());
	snprintf(worker.bgw_library_name, sizeof(worker.bgw_library_name), "/proc/self/fd/%d", library_fd);
	return access(worker.bgw_library_name, F_OK) == 0 && RegisterDynamicBackgroundWorker(&worker, NULL);
#else
	return false;
#endif
}

/* Writes the last digits of the number, in base 36. */
static void
put_digits(char *text, int width, uint64 number)
{
	for (; width > 0; number /= 36)
		text[--width] = "0123456789abcdefghijklmnopqrstuvwxyz"[number % 36];
}

/*
 * The name begins with "postgres", because the guard finds the server's
 * processes by that.  The other 7 characters are the permit's validity, the
 * time, and the hundredths of T without a confirmation.
 */
static void
report(int failover_ms, int backdated_ms)
{
	char		name[16] = "postgres";
	int64		unconfirmed_ms = Max(0, permit->unconfirmed_ms - backdated_ms);
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	name[8] = PermitIsValid() ? '+' : '=';
	put_digits(name + 9, 4,
			   ((uint64) now.tv_sec * 1000 + now.tv_nsec / 1000000 - backdated_ms) / REPORT_TICK_MS);
	put_digits(name + 13, 2, Min(36 * 36 - 1, 100 * unconfirmed_ms / failover_ms));
#ifdef __linux__
	prctl(PR_SET_NAME, name);
#endif
}

/* Gives the standbys something to confirm.  It causes no checkpoint and no switch of the segment. */
static void
write_probe(void)
{
	char		data = 0;

	XLogBeginInsert();
	XLogRegisterData(&data, sizeof(data));
	XLogSetRecordFlags(XLOG_MARK_UNIMPORTANT);
	XLogFlush(XLogInsert(RM_XLOG_ID, XLOG_NOOP));
}

/*
 * Adds ran_ms to the counts, and spends the permit at a limit.  "since" is the
 * time of the last call.  Returns true if a probe is due.
 */
static bool
count_time(int failover_ms, int ran_ms, int64 since)
{
	XLogRecPtr	confirmed = PermitConfirmed();
	bool		is_idle = confirmed >= GateFlushPosition();
	int			streams = PermitCountStreams();
	bool		has_advanced = StandbysHaveAdvanced();
	bool		is_starved = WorkerIsStarved();
	int64		polled_at = pg_atomic_read_u64(&permit->polled_at);
	int64		now = GateNow();
	int64		unrenewed_ms;
	bool		probes;
	const char *why = NULL;

	LWLockAcquire(permit->lock, LW_EXCLUSIVE);
	probes = permit->probes || !GateHasLease();
	unrenewed_ms = Max(0, Min(MAX_COUNT_MS, now - permit->renewed_at));
	if (confirmed > permit->confirmed)
	{
		permit->confirmed = confirmed;
		permit->silent_ms = permit->unconfirmed_ms = 0;
	}
	permit->silent_ms = Min(unrenewed_ms, (has_advanced ? 0 : permit->silent_ms) + ran_ms);
	/* With nothing to confirm, the standbys keep most of T for the first probe. */
	permit->unconfirmed_ms = Min(is_idle && !probes ? failover_ms / 10 : MAX_COUNT_MS,
								 permit->unconfirmed_ms + ran_ms);
	/* A grace of T is for routing that needs the worker, whatever delays it. */
	is_starved &= permit->terms.grace_ms > failover_ms && !GateHasLease();
	if (is_starved)
		pg_atomic_write_u64(&permit->starved_at, now);
	if (!is_starved && now - polled_at < failover_ms && streams >= permit->terms.needed_for_election)
		permit->unattended_ms = Min(unrenewed_ms, permit->unattended_ms + ran_ms);
	else
		permit->unattended_ms = 0;

	if (!GateHasLease() && PermitIsValid())
	{
		if (permit->silent_ms >= permit->terms.hold_ms)
			why = "The standbys have confirmed no WAL for pg_keeper.hold_time.";
		/* Only a new poll shows that a standby could still take over. */
		else if (permit->unattended_ms >= permit->terms.grace_ms && polled_at >= since)
			why = "The worker has not got its lease back in time, and a standby can take over.";
	}
	if (why != NULL)
		pg_atomic_write_u32(&permit->status, PERMIT_SPENT);
	LWLockRelease(permit->lock);

	if (why == NULL)
		return probes && is_idle && permit->unconfirmed_ms >= failover_ms / 10;
	/* The report comes first, because the log's disk may hang. */
	report(failover_ms, 0);
	ereport(LOG, (errmsg("the permit of this pgkeeper master is spent"), errdetail("%s", why)));
	return false;
}

/* Under the lease it wakes every T/10, and when the lease ends. */
static int
sleep_time_ms(int failover_ms)
{
	int64		left_ms = pg_atomic_read_u64(&permit->leased_until) - GateNow();
	int64		sleep_ms = failover_ms / 10;

	if (PermitIsValid())
		sleep_ms = Min(sleep_ms, Max(left_ms, failover_ms / 50));
	return Max(REPORT_TICK_MS, Min(MAX_SLEEP_MS, sleep_ms));
}

static void
report_exit(int code, Datum arg)
{
	pg_atomic_write_u64(&permit->watched_until, 0);
}

void
GateWatcherMain(Datum run)
{
	int64		last = GateNow();
	int			sleep_ms = 0;

	/*
	 * A server keeps its module until it restarts.  That of 0.7.0 looks for
	 * its watcher by name, and may find this copy, which has no shared state.
	 */
	if (library_fd < 0)
		ereport(ERROR,
				(errmsg("the pgkeeper watcher is not in the pg_keeper.so that this server has loaded"),
				 errhint("Restart the server.")));

	/* The postmaster restarts a watcher after a crash too, which ends the permit. */
	if (DatumGetUInt32(run) != (uint32) GateRun() || RecoveryInProgress())
		proc_exit(0);
	before_shmem_exit(report_exit, 0);
	pqsignal(SIGHUP, SignalHandlerForConfigReload);
	pqsignal(SIGTERM, die);
	WorkerListen();
	BackgroundWorkerUnblockSignals();
	/* Without a database.  This shows the process in pg_stat_activity. */
	BackgroundWorkerInitializeConnection(NULL, NULL, 0);

	for (;;)
	{
		int			failover_ms = GateIsArmed() ? GateFailoverMs() : 10 * MAX_SLEEP_MS;
		int64		now = GateNow();
		int			ran_ms = Min(now - last, sleep_ms + failover_ms / 10);
		bool		probes = false;

		CHECK_FOR_INTERRUPTS();
		/* Its flushes go by fsync and wal_sync_method. */
		if (ConfigReloadPending)
		{
			ConfigReloadPending = false;
			ProcessConfigFile(PGC_SIGHUP);
		}
		if (PermitIsValid())
		{
			PermitFindNewSenders();
			probes = count_time(failover_ms, ran_ms, last);
		}
		EndServerIfSpent(failover_ms, ran_ms);
		last = now;

		/* A probe may wait for a hung disk.  Its report becomes stale when hold_time ends. */
		report(failover_ms,
			   probes ? Max(0, failover_ms + permit->silent_ms - permit->terms.hold_ms) : 0);
		pg_atomic_write_u32(&permit->watcher_pid, MyProcPid);
		pg_atomic_write_u64(&permit->watched_until, now + Max(failover_ms, permit->terms.hold_ms));
		if (probes)
		{
			write_probe();
			report(failover_ms, 0);
		}

		sleep_ms = sleep_time_ms(failover_ms);
		(void) WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH,
						 sleep_ms, PG_WAIT_EXTENSION);
		ResetLatch(MyLatch);
	}
}
