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

#include "gate.h"

/*
 * A command with CONCURRENTLY is not here, because the gate refuses the first
 * of its commits.  VACUUM and ANALYZE change no data.
 */
bool
GateIsIrreversibleStatement(Node *stmt)
{
	switch (nodeTag(stmt))
	{
			/* These make, move or remove directories. */
		case T_CreatedbStmt:
		case T_AlterDatabaseStmt:
		case T_DropdbStmt:
		case T_CreateTableSpaceStmt:
		case T_DropTableSpaceStmt:
			/* These make, change or drop slots on the publisher. */
		case T_CreateSubscriptionStmt:
		case T_AlterSubscriptionStmt:
		case T_DropSubscriptionStmt:
			return true;
		case T_CopyStmt:
			return ((CopyStmt *) stmt)->is_from && ((CopyStmt *) stmt)->is_program;
		default:
			return false;
	}
}

bool
GateIsIrreversibleFunction(Oid function)
{
	switch (function)
	{
		case F_SETVAL_REGCLASS_INT8:
		case F_SETVAL_REGCLASS_INT8_BOOL:
#if PG_VERSION_NUM >= 170000
		case F_PG_LOGICAL_EMIT_MESSAGE_BOOL_TEXT_TEXT_BOOL:
		case F_PG_LOGICAL_EMIT_MESSAGE_BOOL_TEXT_BYTEA_BOOL:
#else
		case F_PG_LOGICAL_EMIT_MESSAGE_BOOL_TEXT_TEXT:
		case F_PG_LOGICAL_EMIT_MESSAGE_BOOL_TEXT_BYTEA:
#endif
		case F_PG_CREATE_RESTORE_POINT:
		case F_PG_REPLICATION_ORIGIN_ADVANCE:
		case F_PG_REPLICATION_ORIGIN_DROP:
			return true;
		default:
			return false;
	}
}
