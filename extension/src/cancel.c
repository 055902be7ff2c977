/*-------------------------------------------------------------------------
 *
 * cancel.c
 *	  Defers a cancel request that would end a commit's wait for standbys.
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
 * A deferred request stops only work that follows the commit in the same
 * message of the client.  An error for a statement that ended with its commit
 * would make the client repeat it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <signal.h>

#include "access/xact.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "storage/proc.h"
#include "tcop/pquery.h"
#include "tcop/tcopprot.h"
#include "utils/timeout.h"

#include "commit.h"
#include "gate.h"

/* A statement that still runs this long after its commit does more than return. */
#define RECHECK_MS 50

/* From GateDeferCancel() to GateAllowCancel().  Only then is prev_action complete. */
static volatile sig_atomic_t is_deferring = false;
static volatile sig_atomic_t is_installed = false;
static struct sigaction prev_action;
/* The record is that of a prepared transaction, and the present one stays in progress. */
static volatile sig_atomic_t is_for_prepared = false;

static volatile sig_atomic_t has_request = false;
/* When the client's message arrived that the request is for. */
static volatile TimestampTz message_start;
static TimeoutId recheck_timeout = MAX_TIMEOUTS;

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
 * Until just before its record, a commit may wait for a lock, and can be
 * cancelled as usual.  Held interrupts alone do not show that point, because
 * PostgreSQL also holds them while a timeout sends its signal.
 */
static bool
is_too_late(void)
{
	return is_for_prepared ? InterruptHoldoffCount > 0 : !IsTransactionState();
}

/* A request that it passes on is kept too, because the commit may go on without noticing it. */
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
		errno = saved_errno;
		return;
	}
	has_request = true;
	if (is_deferring && (!is_too_late() || !GateIsArmed()))
	{
		uninstall_handler();
		raise(SIGINT);
	}
	errno = saved_errno;
}

/* Drops a request whose message has been answered. */
static bool
has_current_request(void)
{
	if (has_request && message_start != GetCurrentStatementStartTimestamp())
		has_request = false;
	return has_request;
}

/* It goes by signal, so that other libraries stop their work too. */
static void
deliver_request(void)
{
	has_request = false;
	raise(SIGINT);
}

/* A statement has no active portal yet while it waits for the locks of its plan. */
static bool
is_working(void)
{
	return IsTransactionState() && (ActivePortal != NULL || MyProc->waitLock != NULL);
}

/* Finds work that starts no further statement, such as a loop or an index build. */
static void
recheck_request(void)
{
	if (!has_current_request())
		return;
	if (is_deferring ? !is_too_late() : is_working())
		deliver_request();
	else if (debug_query_string != NULL)
		enable_timeout_after(recheck_timeout, RECHECK_MS);
}

/* Takes over a request that PostgreSQL has not acted on yet. */
static void
take_pending_request(void)
{
	if (QueryCancelPending)
	{
		QueryCancelPending = false;
		has_request = true;
	}
	if (has_request && !get_timeout_active(recheck_timeout))
		enable_timeout_after(recheck_timeout, RECHECK_MS);
}

/* Call it before the commit record.  A repeated call is harmless. */
void
GateDeferCancel(bool finishes_prepared)
{
	struct sigaction action = {.sa_handler = handle_cancel,.sa_flags = SA_RESTART};

	if (is_installed)
		return;
	if (recheck_timeout == MAX_TIMEOUTS)
		recheck_timeout = RegisterTimeout(USER_TIMEOUT, recheck_request);
	(void) has_current_request();
	message_start = GetCurrentStatementStartTimestamp();

	is_for_prepared = finishes_prepared;
	sigemptyset(&action.sa_mask);
	/* The handler can run before the C library has stored the previous one. */
	is_deferring = false;
	is_installed = true;
	sigaction(SIGINT, &action, &prev_action);
	is_deferring = true;
	take_pending_request();
}

/* An error has stopped the work already, so it uses up the request. */
void
GateAllowCancel(bool has_failed)
{
	if (!is_deferring)
		return;
	is_deferring = false;
	if (is_installed)
		uninstall_handler();

	if (has_failed)
		has_request = false;
	else if (MyBackendType != B_BG_WORKER || debug_query_string != NULL)
		take_pending_request();
	else if (has_request)
		/* A worker that runs no client's statement always goes on. */
		deliver_request();
}

/* Call it when further work begins.  It raises the error of a deferred request. */
void
GateCheckDeferredCancel(void)
{
	if (InterruptHoldoffCount == 0 && has_current_request())
	{
		deliver_request();
		CHECK_FOR_INTERRUPTS();
	}
}
