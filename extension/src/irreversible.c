/*-------------------------------------------------------------------------
 *
 * irreversible.c
 *	  The statements and functions whose effect a rollback does not undo.
 *
 * The check at the commit would come too late for them, so they ask the gate
 * before they act.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "nodes/parsenodes.h"
#include "utils/fmgroids.h"

#include "commit.h"

static bool
has_option(List *options, const char *name)
{
	ListCell   *cell;

	foreach(cell, options)
		if (strcmp(lfirst_node(DefElem, cell)->defname, name) == 0)
			return true;
	return false;
}

/* These forms change only the catalog. */
static bool
is_local_change(AlterSubscriptionStmt *stmt)
{
	if (stmt->kind == ALTER_SUBSCRIPTION_OPTIONS)
		return !has_option(stmt->options, "failover") && !has_option(stmt->options, "two_phase");
#if PG_VERSION_NUM >= 150000
	if (stmt->kind == ALTER_SUBSCRIPTION_SKIP)
		return true;
#endif
	return stmt->kind == ALTER_SUBSCRIPTION_ENABLED || stmt->kind == ALTER_SUBSCRIPTION_CONNECTION;
}

/*
 * A command with CONCURRENTLY is not here, because the gate refuses the first
 * of its commits.  VACUUM changes no data.
 */
bool
GateIsIrreversibleStatement(Node *stmt)
{
	switch (nodeTag(stmt))
	{
			/* These make, move or remove directories. */
		case T_CreatedbStmt:
		case T_DropdbStmt:
		case T_CreateTableSpaceStmt:
		case T_DropTableSpaceStmt:
			/* These make, change or drop slots on the publisher. */
		case T_CreateSubscriptionStmt:
		case T_DropSubscriptionStmt:
			return true;
		case T_AlterDatabaseStmt:
			return has_option(((AlterDatabaseStmt *) stmt)->options, "tablespace");
		case T_AlterSubscriptionStmt:
			return !is_local_change((AlterSubscriptionStmt *) stmt);
		case T_CopyStmt:
			return ((CopyStmt *) stmt)->is_from && ((CopyStmt *) stmt)->is_program;
		default:
			return false;
	}
}

/* PostgreSQL tells neither the arguments, nor whether the function will be called at all. */
void
GateBeforeFunction(Oid function)
{
	switch (function)
	{
		case F_SETVAL_REGCLASS_INT8:
		case F_SETVAL_REGCLASS_INT8_BOOL:
		case F_PG_CREATE_RESTORE_POINT:
		case F_PG_REPLICATION_ORIGIN_ADVANCE:
		case F_PG_REPLICATION_ORIGIN_DROP:
			GateAsk(true);
			break;
#if PG_VERSION_NUM >= 170000
		case F_PG_LOGICAL_EMIT_MESSAGE_BOOL_TEXT_TEXT_BOOL:
		case F_PG_LOGICAL_EMIT_MESSAGE_BOOL_TEXT_BYTEA_BOOL:
#else
		case F_PG_LOGICAL_EMIT_MESSAGE_BOOL_TEXT_TEXT:
		case F_PG_LOGICAL_EMIT_MESSAGE_BOOL_TEXT_BYTEA:
#endif
			GateBeforeMessage();
			break;
		default:
			break;
	}
}
