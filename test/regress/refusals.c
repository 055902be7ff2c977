/*
 * A library that refuses what docs/gate.md lists for a master on its permit, and
 * does nothing else.  It shares no code with the commit gate, so a server with
 * it shows what the suites must print on the permit.
 */
#include "postgres.h"

#include "catalog/objectaccess.h"
#include "fmgr.h"
#include "tcop/utility.h"
#include "utils/fmgroids.h"

PG_MODULE_MAGIC;

void		_PG_init(void);

static void
refuse(void)
{
	ereport(ERROR,
			(errcode(ERRCODE_READ_ONLY_SQL_TRANSACTION),
			 errmsg("cannot run this statement while the pgkeeper worker has no lease")));
}

static bool
sets(List *options, const char *name)
{
	for (int i = 0; i < list_length(options); i++)
		if (strcmp(list_nth_node(DefElem, options, i)->defname, name) == 0)
			return true;
	return false;
}

static bool
is_refresh(AlterSubscriptionType kind)
{
#if PG_VERSION_NUM >= 190000
	return kind == ALTER_SUBSCRIPTION_REFRESH_PUBLICATION || kind == ALTER_SUBSCRIPTION_REFRESH_SEQUENCES;
#else
	return kind == ALTER_SUBSCRIPTION_REFRESH;
#endif
}

static bool
is_listed(Node *stmt)
{
	if (IsA(stmt, CopyStmt))
		return ((CopyStmt *) stmt)->is_from && ((CopyStmt *) stmt)->is_program;
	if (IsA(stmt, AlterDatabaseStmt))
		return sets(((AlterDatabaseStmt *) stmt)->options, "tablespace");
	if (IsA(stmt, AlterSubscriptionStmt))
	{
		AlterSubscriptionStmt *alter = (AlterSubscriptionStmt *) stmt;

		return alter->publication != NIL || is_refresh(alter->kind) ||
			sets(alter->options, "failover") || sets(alter->options, "two_phase");
	}
	return IsA(stmt, CreatedbStmt) || IsA(stmt, DropdbStmt) ||
		IsA(stmt, CreateTableSpaceStmt) || IsA(stmt, DropTableSpaceStmt) ||
		IsA(stmt, CreateSubscriptionStmt) || IsA(stmt, DropSubscriptionStmt);
}

static void
check_statement(PlannedStmt *pstmt, const char *queryString,
				bool readOnlyTree, ProcessUtilityContext context,
				ParamListInfo params, QueryEnvironment *queryEnv,
				DestReceiver *dest, QueryCompletion *qc)
{
	if (is_listed(pstmt->utilityStmt))
		refuse();
	standard_ProcessUtility(pstmt, queryString, readOnlyTree, context, params,
							queryEnv, dest, qc);
}

/* The suites call none of the manual's other functions. */
static void
check_function(ObjectAccessType access, Oid classId, Oid objectId,
			   int subId, void *arg)
{
	if (access == OAT_FUNCTION_EXECUTE &&
		(objectId == F_SETVAL_REGCLASS_INT8 || objectId == F_SETVAL_REGCLASS_INT8_BOOL))
		refuse();
}

void
_PG_init(void)
{
	ProcessUtility_hook = check_statement;
	object_access_hook = check_function;
}
