/*-------------------------------------------------------------------------
 *
 * registry.c
 *	  Refuses a transaction that changes both the registry and other data.
 *
 * A change of the registry waits for no standby (pgkeeper.give_way), so a
 * failover could lose the other data after their commit was acknowledged.  Nor
 * may such a transaction wait: it holds a row that the worker must update before
 * the master can go on without a lost standby.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "commands/extension.h"
#include "miscadmin.h"
#include "storage/lock.h"
#include "storage/proc.h"
#include "tcop/utility.h"
#include "utils/lsyscache.h"

#include "commit.h"

/* pg_keeper.gives_way */
bool		registry_gives_way = false;

/* The last transaction that has run DDL. */
static LocalTransactionId ddl_transaction = InvalidLocalTransactionId;

static LocalTransactionId
present_transaction(void)
{
#if PG_VERSION_NUM >= 170000
	return MyProc->vxid.lxid;
#else
	return MyProc->lxid;
#endif
}

/* Much DDL keeps no lock that would show it.  An extension's script counts as its statement. */
void
RegistryNoteStatement(Node *stmt)
{
	if (creating_extension ||
		(IsA(stmt, AlterExtensionStmt) && strcmp(((AlterExtensionStmt *) stmt)->extname, "pg_keeper") == 0))
		return;
	if (GetCommandLogLevel(stmt) == LOGSTMT_DDL)
		ddl_transaction = present_transaction();
}

/* An index or a TOAST table is written only with its table, and a view through its tables. */
static bool
is_other_data(Oid relation, Oid registry)
{
	char		kind = get_rel_relkind(relation);

	return (kind == RELKIND_RELATION || kind == RELKIND_SEQUENCE) &&
		get_rel_persistence(relation) == RELPERSISTENCE_PERMANENT &&
		get_rel_namespace(relation) != registry;
}

/* A write keeps its lock, unless it is rolled back.  Returns InvalidOid if there is none. */
static Oid
find_other_write(void)
{
	Oid			registry = get_namespace_oid("pgkeeper", true);
	LockData   *locks = GetLockStatusData();

	for (int i = 0; i < locks->nelements; i++)
	{
		LockInstanceData *lock = &locks->locks[i];

		if (lock->pid == MyProcPid && lock->locktag.locktag_type == LOCKTAG_RELATION &&
			(lock->holdMask & (LOCKBIT_ON(RowExclusiveLock) | LOCKBIT_ON(AccessExclusiveLock))) != 0 &&
			is_other_data(lock->locktag.locktag_field2, registry))
			return lock->locktag.locktag_field2;
	}
	return InvalidOid;
}

/* Call it before the commit of a transaction that gives way. */
void
RegistryRefuseOtherWrites(void)
{
	Oid			relation = find_other_write();

	if (OidIsValid(relation) || ddl_transaction == present_transaction())
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 OidIsValid(relation) ?
				 errmsg("cannot change pgkeeper's tables and \"%s\" in one transaction", get_rel_name(relation)) :
				 errmsg("cannot change pgkeeper's tables and run DDL in one transaction"),
				 errdetail("A change of pgkeeper's tables waits for no standby, so a failover could lose the other changes."),
				 errhint("Call pgkeeper's functions in a transaction of their own.")));
}
