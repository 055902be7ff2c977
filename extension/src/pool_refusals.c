/*-------------------------------------------------------------------------
 *
 * pool_refusals.c
 *	  Refuses state that would outlive a pooled client's transaction, and that
 *	  cannot follow the client.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/transam.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/objectaddress.h"
#include "catalog/pg_depend.h"
#include "catalog/pg_namespace.h"
#include "commands/tablecmds.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"

#include "pool.h"

#if PG_VERSION_NUM < 150000
#define F_PG_BACKUP_START F_PG_START_BACKUP
#endif

void
PoolCheckUtility(Node *stmt)
{
	if (IsA(stmt, ListenStmt))
		PoolRefuse(errmsg("LISTEN is not allowed through the pool"), "Poll instead");
	if (IsA(stmt, LoadStmt))
		PoolRefuse(errmsg("LOAD is not allowed through the pool"), "Add the library to session_preload_libraries");
	if (IsA(stmt, DeclareCursorStmt) && (((DeclareCursorStmt *) stmt)->options & CURSOR_OPT_HOLD) != 0)
		PoolRefuse(errmsg("a cursor WITH HOLD is not allowed through the pool"),
				   "Use a cursor inside a transaction (in Django, set DISABLE_SERVER_SIDE_CURSORS)");
}

/* Call it when PostgreSQL prepares the call of a function. */
void
PoolCheckFunction(Oid function)
{
	const char *instead = NULL;

	switch (function)
	{
		case F_PG_ADVISORY_LOCK_INT8:
		case F_PG_ADVISORY_LOCK_INT4_INT4:
		case F_PG_ADVISORY_LOCK_SHARED_INT8:
		case F_PG_ADVISORY_LOCK_SHARED_INT4_INT4:
		case F_PG_TRY_ADVISORY_LOCK_INT8:
		case F_PG_TRY_ADVISORY_LOCK_INT4_INT4:
		case F_PG_TRY_ADVISORY_LOCK_SHARED_INT8:
		case F_PG_TRY_ADVISORY_LOCK_SHARED_INT4_INT4:
			instead = "Use pg_advisory_xact_lock";
			break;
		case F_SETSEED:
			instead = "Order by a hash";
			break;
		case F_PG_BACKUP_START:
		case F_PG_REPLICATION_ORIGIN_SESSION_SETUP:
			instead = "Connect to the server itself";
			break;
		default:
			if (function >= FirstNormalObjectId)
			{
				const char *name = get_func_name(function);

				if (name != NULL && (strcmp(name, "dblink_connect") == 0 || strcmp(name, "dblink_connect_u") == 0))
					instead = "Pass the connection string to each call of dblink";
			}
			break;
	}
	if (instead != NULL)
		PoolRefuse(errmsg("%s is not allowed through the pool, because its effect would outlive the transaction",
						  get_func_name(function)),
				   instead);
}

/* Call it before the commit of a transaction that has created an object. */
void
PoolCheckTemporaryObjects(void)
{
	Oid			schema;
	Oid			toast_schema;
	ScanKeyData keys[2];
	Relation	dependencies;
	SysScanDesc scan;
	HeapTuple	tuple;

	GetTempNamespaceState(&schema, &toast_schema);
	if (!OidIsValid(schema))
		return;

	/* PostgreSQL would carry out ON COMMIT DROP only after our callback. */
	PreCommit_on_commit_actions();
	CommandCounterIncrement();

	ScanKeyInit(&keys[0], Anum_pg_depend_refclassid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(NamespaceRelationId));
	ScanKeyInit(&keys[1], Anum_pg_depend_refobjid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(schema));
	dependencies = table_open(DependRelationId, AccessShareLock);
	scan = systable_beginscan(dependencies, DependReferenceIndexId, true, NULL, 2, keys);
	if (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		Form_pg_depend row = (Form_pg_depend) GETSTRUCT(tuple);
		ObjectAddress object = {row->classid, row->objid, 0};

		PoolRefuse(errmsg("the pool cannot keep the temporary %s beyond this transaction", getObjectDescription(&object, false)),
				   "Use ON COMMIT DROP, drop it in the same transaction");
	}
	systable_endscan(scan);
	table_close(dependencies, AccessShareLock);
}

static const char *
error_field(const char *fields, char type)
{
	for (; *fields != '\0'; fields += strlen(fields) + 1)
		if (*fields == type)
			return fields + 1;
	return "";
}

/*
 * Some state is forgotten instead of refused, and its next use fails with
 * PostgreSQL's own error.  Given the fields of an ErrorResponse, this returns
 * the hint that such an error needs, or NULL.
 */
const char *
PoolHintForError(const char *fields)
{
	const char *code = error_field(fields, 'C');
	const char *routine = error_field(fields, 'R');

	if (strcmp(code, "55000") == 0 && (strcmp(routine, "lastval") == 0 || strcmp(routine, "currval_oid") == 0))
		return "The pool forgets this value after each transaction. Use RETURNING, ask in the transaction of the INSERT, or " POOL_BYPASS;
	if (strcmp(code, "26000") == 0)
		return "The pool keeps only a driver's named statements beyond a transaction. Use those, or " POOL_BYPASS;
	return NULL;
}
