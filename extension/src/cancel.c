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
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <signal.h>

#include "access/xact.h"
#include "miscadmin.h"
#include "replication/syncrep.h"
#include "replication/walsender.h"

#include "gate.h"

static volatile sig_atomic_t is_ignoring = false;
static void (*prev_handler) (int);

/*
 * A commit holds interrupts from just before its record.  Until then it may
 * wait for a lock, and can be cancelled as usual.
 */
static void
handle_cancel(int signo)
{
	if (!(is_ignoring && InterruptHoldoffCount > 0 && GateIsArmed()))
		prev_handler(signo);
}

/* A process sets up its signals after the module was loaded. */
static void
install_handler(void)
{
	struct sigaction action;

	if (sigaction(SIGINT, NULL, &action) != 0 || (action.sa_flags & SA_SIGINFO) ||
		action.sa_handler == SIG_IGN || action.sa_handler == SIG_DFL)
		return;
	prev_handler = action.sa_handler;
	action.sa_handler = handle_cancel;
	sigaction(SIGINT, &action, NULL);
}

/* Does nothing unless the coming commit will wait for standbys. */
void
GateIgnoreCancel(void)
{
	if (!SyncRepRequested() || SyncRepStandbyNames == NULL || SyncRepStandbyNames[0] == '\0')
		return;
	if (prev_handler == NULL)
		install_handler();
	is_ignoring = true;
}

void
GateAllowCancel(void)
{
	is_ignoring = false;
}
