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
		PoolRefuse("Poll instead",
				   "LISTEN is not allowed through the pool");
	if (IsA(stmt, LoadStmt))
		PoolRefuse("Add the library to session_preload_libraries",
				   "LOAD is not allowed through the pool");
	if (IsA(stmt, DeclareCursorStmt) && (((DeclareCursorStmt *) stmt)->options & CURSOR_OPT_HOLD) != 0)
		PoolRefuse("Use a cursor without HOLD inside a transaction (in Django, set DISABLE_SERVER_SIDE_CURSORS)",
				   "a cursor WITH HOLD is not allowed through the pool");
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
		PoolRefuse(instead,
				   "%s is not allowed through the pool, because its effect would outlive the transaction", get_func_name(function));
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

		PoolRefuse("Use ON COMMIT DROP, drop it in the same transaction",
				   "the pool cannot keep the temporary %s beyond this transaction", getObjectDescription(&object, false));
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

/* Copies the fields of an ErrorResponse.  A code, message or routine other than NULL replaces the old one. */
static StringInfo
rewrite_error(const char *fields, const char *code, const char *message, const char *routine, const char *hint)
{
	StringInfo	result = makeStringInfo();

	for (; *fields != '\0'; fields += strlen(fields) + 1)
	{
		const char *value = *fields == 'C' ? code : *fields == 'M' ? message : *fields == 'R' ? routine : NULL;

		if (*fields != 'H')
			appendStringInfo(result, "%c%s%s%c", *fields, value ? value : fields + 1, *fields == 'M' ? POOL_ADVICE : "", '\0');
	}
	appendStringInfo(result, "H%s, or " POOL_BYPASS "%c%c", hint, '\0', '\0');
	return result;
}

/*
 * Some state is forgotten instead of refused, and its next use fails with one
 * of PostgreSQL's errors.  Given the fields of an ErrorResponse, this returns
 * them with our advice, or NULL for any other error.
 */
StringInfo
PoolExplainError(const char *fields, bool has_reservation_expired)
{
	const char *code = error_field(fields, 'C');
	const char *routine = error_field(fields, 'R');

	if (has_reservation_expired)
		return rewrite_error(fields, NULL, "the pool ends a client that prepares an unnamed statement and does not run it", NULL,
							 "Give the statement a name");
	if (strcmp(code, "55000") == 0 && (strcmp(routine, "lastval") == 0 || strcmp(routine, "currval_oid") == 0))
		return rewrite_error(fields, NULL, NULL, NULL,
							 "The pool forgets this value after each transaction. Use RETURNING, ask in the transaction of the INSERT");
	if (strcmp(code, "26000") == 0)
		return rewrite_error(fields, NULL, NULL, NULL,
							 "The pool keeps only a driver's named statements beyond a transaction. Use those");

	/* A driver expects a statement's old columns.  It prepares the statement anew if it gets PostgreSQL's error for that. */
	if (strcmp(routine, "PoolCheckResultType") == 0 ||
		(strcmp(routine, "PortalSetResultFormat") == 0 && strcmp(code, "08P01") == 0))
		return rewrite_error(fields, "0A000", "cached plan must not change result type", "RevalidateCachedQuery",
							 "A migration has changed the statement's columns. Prepare it anew");
	return NULL;
}
