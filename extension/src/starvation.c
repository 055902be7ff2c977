/*-------------------------------------------------------------------------
 *
 * starvation.c
 *	  Shows the watcher that the worker lacks CPU time.
 *
 * A worker that has held the lease sends SIGUSR2: once, and then while it or the
 * server is starved.  It may be too starved even for that, so the watcher also
 * follows the sender in /proc.  A dead, stopped or blocked worker is not runnable.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <fcntl.h>
#include <signal.h>
#include <unistd.h>

#include "access/xact.h"

#include "gate.h"
#include "watcher.h"

#define WINDOW_MS 1000

static volatile sig_atomic_t sender_pid = 0;

/* The worker's /proc/PID/stat.  Unlike the pid, it never comes to mean another process. */
static int	stat_fd = -1;

static void
handle_signal(int number, siginfo_t *info, void *context)
{
	sender_pid = info->si_pid;
}

/* pqsignal() would hide the sender. */
void
WorkerListen(void)
{
	struct sigaction action = {.sa_flags = SA_SIGINFO | SA_RESTART};

	action.sa_sigaction = handle_signal;
	sigemptyset(&action.sa_mask);
	sigaction(SIGUSR2, &action, NULL);
}

/* The CPU time that the worker has used, or -1 unless it is runnable. */
static int64
runnable_cpu_ms(void)
{
	char		line[512] = {0};
	const char *fields;
	long long	user;
	long long	system;

	if (stat_fd < 0 || pread(stat_fd, line, sizeof(line) - 1, 0) <= 0)
		return -1;
	fields = strrchr(line, ')');
	if (fields == NULL ||
		sscanf(fields, ") R %*s %*s %*s %*s %*s %*s %*s %*s %*s %*s %lld %lld", &user, &system) != 2)
		return -1;
	return (user + system) * 1000 / sysconf(_SC_CLK_TCK);
}

/* True after a signal, and after a second in which the runnable worker got under a tenth of a core. */
bool
WorkerIsStarved(void)
{
	static int64 window_at;
	static int64 window_cpu_ms = -1;
	int64		now = GateNow();
	int64		cpu_ms;
	bool		is_starved = false;

	if (sender_pid > 0)
	{
		char		path[32];

		snprintf(path, sizeof(path), "/proc/%d/stat", (int) sender_pid);
		sender_pid = 0;
		if (stat_fd >= 0)
			close(stat_fd);
		stat_fd = open(path, O_RDONLY | O_CLOEXEC);
		window_cpu_ms = -1;
		return true;
	}
	cpu_ms = GateHasLease() ? -1 : runnable_cpu_ms();
	if (cpu_ms >= 0 && window_cpu_ms >= 0)
	{
		if (now - window_at < WINDOW_MS)
			return false;
		is_starved = 10 * (cpu_ms - window_cpu_ms) < now - window_at;
	}
	window_at = now;
	window_cpu_ms = cpu_ms;
	return is_starved;
}
