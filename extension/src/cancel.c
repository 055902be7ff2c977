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

#include "gate.h"

static volatile sig_atomic_t is_ignoring = false;
static bool is_installed = false;
static struct sigaction prev_action;

/*
 * A commit holds interrupts from just before its record.  Until then it may
 * wait for a lock, and can be cancelled as usual.
 */
static void
handle_cancel(int signo, siginfo_t *info, void *context)
{
	if (is_ignoring && InterruptHoldoffCount > 0 && GateIsArmed())
		return;
	if (prev_action.sa_flags & SA_SIGINFO)
		prev_action.sa_sigaction(signo, info, context);
	else
		prev_action.sa_handler(signo);
}

/*
 * A process sets up its signals after the module was loaded.  PostgreSQL 19
 * uses SA_SIGINFO, and older versions do not.  If the handler cannot be
 * installed, the commit fails before its record is written.
 */
static void
install_handler(void)
{
	struct sigaction action;

	if (sigaction(SIGINT, NULL, &prev_action) != 0)
		elog(ERROR, "the commit gate of pgkeeper could not read the handler of SIGINT: %m");

	/* Without a handler, the signal cannot cancel a wait. */
	if (prev_action.sa_handler == SIG_IGN || prev_action.sa_handler == SIG_DFL)
		return;

	action = prev_action;
	action.sa_flags |= SA_SIGINFO;
	action.sa_sigaction = handle_cancel;
	if (sigaction(SIGINT, &action, NULL) != 0)
		elog(ERROR, "the commit gate of pgkeeper could not install its handler of SIGINT: %m");
	is_installed = true;
}

/* Does nothing unless the coming commit will wait for standbys. */
void
GateIgnoreCancel(void)
{
	if (!GateNeedsStandbys())
		return;
	if (!is_installed)
		install_handler();
	is_ignoring = true;
}

void
GateAllowCancel(void)
{
	is_ignoring = false;
}
