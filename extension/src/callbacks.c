/*-------------------------------------------------------------------------
 *
 * callbacks.c
 *	  Orders the gate's transaction callbacks around those of other libraries.
 *
 * PostgreSQL calls the newest callback first.  The gate must be first, because
 * a library such as postgres_fdw commits elsewhere in its callback.  It must
 * also be last, because a library may write in its callback.
 *
 * So a transaction that writes registers a leading callback after its
 * statements, and the one from the server's start trails.  Only libraries that
 * were preloaded before the gate come after that one.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "fmgr.h"
#include "nodes/execnodes.h"

#include "commit.h"
#include "pool.h"

/*
 * A statement may run inside another library's callback, where PostgreSQL does
 * not allow the removal of ours.  So they accumulate, up to this number.  Writes
 * to foreign tables may add as many again.
 */
#define MAX_LEADING_CALLBACKS 1000

static int	leading_count = 0;
static bool has_earlier_libraries;

static void
leading_callback(XactEvent event, void *arg)
{
	switch (event)
	{
		case XACT_EVENT_PRE_COMMIT:
		case XACT_EVENT_PRE_PREPARE:
			PoolBeforeCommit();
			GateBeginCommit();
			break;
		case XACT_EVENT_COMMIT:
		case XACT_EVENT_PREPARE:
			GateEndCommit();
			break;
		default:
			break;
	}
}

static void
remove_leading_callbacks(void)
{
	for (; leading_count > 0; leading_count--)
		UnregisterXactCallback(leading_callback, NULL);
}

/* PostgreSQL has passed the leading callbacks by now, so they can be removed. */
static void
trailing_callback(XactEvent event, void *arg)
{
	switch (event)
	{
		case XACT_EVENT_PRE_COMMIT:
		case XACT_EVENT_PRE_PREPARE:
			GateBeforeRecord(event == XACT_EVENT_PRE_PREPARE, has_earlier_libraries);
			break;
		case XACT_EVENT_COMMIT:
		case XACT_EVENT_PREPARE:
			GateEndCommit();
			remove_leading_callbacks();
			break;
		case XACT_EVENT_ABORT:
			GateAbortCommit();
			remove_leading_callbacks();
			break;
		default:
			break;
	}
}

void
GateRegisterCallback(void)
{
	/* The list of loaded libraries ends with an empty name, and lacks this one so far. */
	has_earlier_libraries = EstimateLibraryStateSpace() > 1;
	RegisterXactCallback(trailing_callback, NULL);
}

static bool
has_foreign_table(List *result_relations)
{
	ListCell   *cell;

	foreach(cell, result_relations)
		if (((ResultRelInfo *) lfirst(cell))->ri_FdwRoutine != NULL)
			return true;
	return false;
}

bool
GateWritesForeignTable(EState *estate)
{
	return has_foreign_table(estate->es_opened_result_relations) ||
		has_foreign_table(estate->es_tuple_routing_result_relations);
}

/*
 * Call it after each statement, which may have made a library register its
 * callback.  A top-level statement never runs inside a callback.
 */
void
GateLeadCallbacks(bool is_top_level, bool is_foreign)
{
	if (!TransactionIdIsValid(GetTopTransactionIdIfAny()))
		return;
	if (is_top_level)
		remove_leading_callbacks();
	if (leading_count < MAX_LEADING_CALLBACKS * (is_foreign ? 2 : 1))
	{
		RegisterXactCallback(leading_callback, NULL);
		leading_count++;
	}
}
