/*-------------------------------------------------------------------------
 *
 * cancel.c
 *	  Keeps a cancel request from ending a commit's wait for standbys.
 *
 * When that wait ends, PostgreSQL shows the rows to other sessions before any
 * callback runs.  A retry with ON CONFLICT DO NOTHING would then succeed at
 * once, although no standby has the row.  So the request must not reach the
 * wait at all.
 *
 * Other libraries handle SIGINT too, and call the handler that they found.  In
 * PostgreSQL 17 that can be a wrapper that calls them again.  So this handler
 * is installed only during a commit, and never calls another one.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <signal.h>

#include "access/xact.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "storage/latch.h"

#include "gate.h"

static volatile sig_atomic_t is_installed = false;
static struct sigaction prev_action;

static void handle_cancel(int signo);

/* A library that was loaded during the commit keeps its handler. */
static void
uninstall_handler(void)
{
	struct sigaction replaced;

	if (sigaction(SIGINT, &prev_action, &replaced) == 0 && replaced.sa_handler != handle_cancel)
		sigaction(SIGINT, &replaced, NULL);
	is_installed = false;
}

/*
 * A commit holds interrupts from just before its record.  Until then it may
 * wait for a lock, and can be cancelled as usual.
 */
static void
handle_cancel(int signo)
{
	int			saved_errno = errno;

	if (!is_installed)
	{
		/* Such a library has called it in the place of PostgreSQL's handler. */
		if (!proc_exit_inprogress)
			InterruptPending = QueryCancelPending = true;
		SetLatch(MyLatch);
	}
	else if (InterruptHoldoffCount == 0 || !GateIsArmed())
	{
		uninstall_handler();
		raise(SIGINT);
	}
	errno = saved_errno;
}

/* Does nothing unless the coming commit will wait for standbys. */
void
GateIgnoreCancel(void)
{
	struct sigaction action = {.sa_handler = handle_cancel,.sa_flags = SA_RESTART};

	if (is_installed || !GateNeedsStandbys())
		return;
	sigemptyset(&action.sa_mask);
	is_installed = true;
	sigaction(SIGINT, &action, &prev_action);
}

void
GateAllowCancel(void)
{
	if (is_installed)
		uninstall_handler();
}
