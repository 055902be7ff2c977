/*-------------------------------------------------------------------------
 *
 * pg_keeper.c
 *	  The commit gate: a server acknowledges commits only while the worker
 *	  beside it holds the lease, or has given it a permit.
 *
 * The module decides nothing.  It keeps the time that the worker gave it last
 * (gate.c), and checks that time around each commit (commit.c).  This file
 * installs the settings and the hooks.
 *
 * The worker talks to the module through settings, not through functions.  A
 * function would be in the catalog, and so would replicate to nodes that lack
 * the library.
 *
 * The other files form these layers, from the lowest up.  Each layer has one
 * header, with a section for each of its files.  A file uses only lower layers,
 * and earlier sections of its own header.  module-layers.test.ts reads this
 * list, and enforces that.
 *
 *	settings.h		finds PostgreSQL's own settings
 *	gate.h			shared state: the lease
 *	permit.h		shared state: the permit
 *	standbys.h		which standbys count, and what they have confirmed
 *	watcher.h		the background worker that spends the permit
 *	orders.h		takes the worker's orders
 *	pool.h			keeps a pool's clients apart
 *	commit.h		the checks around each commit
 *	protections.h	logins, secrets, and the WAL that a standby takes
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/objectaccess.h"
#include "executor/executor.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "storage/shmem.h"
#include "tcop/utility.h"
#include "utils/guc.h"

#include "commit.h"
#include "gate.h"
#include "orders.h"
#include "permit.h"
#include "pool.h"
#include "protections.h"
#include "standbys.h"
#include "watcher.h"

PG_MODULE_MAGIC;

#if PG_VERSION_NUM < 160000
extern PGDLLEXPORT void _PG_init(void);
#endif

static char *gate_order;
static char *gate_permit;
static bool gate_keeps_sync;
static bool poll_in_pause;

/* These have show hooks, so their values are never read. */
static char *gate_state;
static char *gate_run;
static char *gate_clock;
static char *gate_version;
static char *permit_state;

#if PG_VERSION_NUM >= 150000
static shmem_request_hook_type prev_shmem_request_hook;
#endif
static shmem_startup_hook_type prev_shmem_startup_hook;
static ProcessUtility_hook_type prev_ProcessUtility;
static ExecutorStart_hook_type prev_ExecutorStart;
static ExecutorEnd_hook_type prev_ExecutorEnd;
static object_access_hook_type prev_object_access_hook;

static void
gate_shmem_request(void)
{
#if PG_VERSION_NUM >= 150000
	if (prev_shmem_request_hook)
		prev_shmem_request_hook();
#endif
	RequestAddinShmemSpace(GateShmemSize() + StandbysShmemSize() + HistoryShmemSize());
	PermitShmemRequest();
}

static void
gate_shmem_startup(void)
{
	if (prev_shmem_startup_hook)
		prev_shmem_startup_hook();
	GateShmemInit();
	PermitShmemInit();
	StandbysShmemInit();
	HistoryShmemInit();
	GateBeforeRecovery();
}

/* PostgreSQL refuses it inside a transaction block or a function. */
static bool
finishes_prepared(Node *stmt, ProcessUtilityContext context)
{
	TransactionStmtKind kind;

	if (!IsA(stmt, TransactionStmt) || context != PROCESS_UTILITY_TOPLEVEL || IsTransactionBlock())
		return false;
	kind = ((TransactionStmt *) stmt)->kind;
	return kind == TRANS_STMT_COMMIT_PREPARED ||
		kind == TRANS_STMT_ROLLBACK_PREPARED;
}

static bool
gives_order(Node *stmt)
{
	VariableSetStmt *set = (VariableSetStmt *) stmt;

	return IsA(stmt, VariableSetStmt) &&
		(set->kind == VAR_SET_VALUE || set->kind == VAR_SET_CURRENT) &&
		pg_strcasecmp(set->name, GATE_ORDER_NAME) == 0;
}

/*
 * An order takes effect here, once SET has checked the privilege.  An assign
 * hook would also run when a transaction restores an older value.
 */
static void
gate_ProcessUtility(PlannedStmt *pstmt, const char *queryString,
					bool readOnlyTree, ProcessUtilityContext context,
					ParamListInfo params, QueryEnvironment *queryEnv,
					DestReceiver *dest, QueryCompletion *qc)
{
	/* The statement may be freed when it has run. */
	bool		is_order = gives_order(pstmt->utilityStmt);
	bool		is_finish = finishes_prepared(pstmt->utilityStmt, context);

	GateCheckDeferredCancel();
	if (is_finish)
		GateBeforeFinishPrepared();
	if (GateIsIrreversibleStatement(pstmt->utilityStmt))
		GateBeforeIrreversible();
	if (context != PROCESS_UTILITY_SUBCOMMAND)
		RegistryNoteStatement(pstmt->utilityStmt);

	(prev_ProcessUtility ? prev_ProcessUtility : standard_ProcessUtility)
		(SecretPlanCopy(pstmt), queryString, readOnlyTree, context, params, queryEnv, dest, qc);

	if (is_finish)
		GateAfterFinishPrepared();
	if (is_order)
		GateTakeOrder(gate_order, gate_permit, gate_keeps_sync);
	GateLeadCallbacks(context == PROCESS_UTILITY_TOPLEVEL, false);
	GateAfterStatement();
}

static void
gate_ExecutorStart(QueryDesc *queryDesc, int eflags)
{
	GateCheckDeferredCancel();
	(prev_ExecutorStart ? prev_ExecutorStart : standard_ExecutorStart) (queryDesc, eflags);
}

static void
gate_ExecutorEnd(QueryDesc *queryDesc)
{
	bool		is_foreign = queryDesc->estate != NULL && GateWritesForeignTable(queryDesc->estate);

	(prev_ExecutorEnd ? prev_ExecutorEnd : standard_ExecutorEnd) (queryDesc);
	GateLeadCallbacks(false, is_foreign);
	GateAfterStatement();
}

/* PostgreSQL calls this when it prepares the call of a function. */
static void
gate_object_access(ObjectAccessType access, Oid classId, Oid objectId,
				   int subId, void *arg)
{
	if (prev_object_access_hook)
		prev_object_access_hook(access, classId, objectId, subId, arg);
	if (access == OAT_FUNCTION_EXECUTE)
		GateBeforeFunction(objectId);
}

/* The modules before pgkeeper 0.5.0 show none, and count as version 1. */
static const char *
show_version(void)
{
	return "7";
}

static bool
is_poll_of(const char *prefix)
{
	return IsTransactionState() && strncmp(application_name, prefix, strlen(prefix)) == 0 &&
		GateIsPgkeeperSession();
}

/*
 * Every poll of a worker reads this state, so it shows the watcher that a
 * standby's worker runs.  That worker sets poll_in_pause if it could not take
 * over.
 */
static const char *
show_gate_state(void)
{
	if (is_poll_of("pgk master:"))
		pg_atomic_write_u64(&permit->attended_at, GateNow());
	else if (is_poll_of("pgk standby:"))
		pg_atomic_write_u64(poll_in_pause ? &permit->declined_at : &permit->polled_at, GateNow());
	return GateShowState();
}

/*
 * Any role may set the permit's text, because only an order makes use of it.
 * A default of a database or a role must never go with an order.
 */
static bool
check_permit(char **value, void **extra, GucSource source)
{
	return source == PGC_S_DEFAULT || source == PGC_S_SESSION;
}

static bool
check_session_flag(bool *value, void **extra, GucSource source)
{
	return check_permit(NULL, extra, source);
}

static void
define_report(const char *name, const char *description, char **variable,
			  GucShowHook show)
{
	DefineCustomStringVariable(name, description, NULL, variable, "",
							   PGC_INTERNAL,
							   GUC_NO_SHOW_ALL | GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE,
							   NULL, NULL, show);
}

/*
 * The prefix pg_keeper is not reserved, because the worker's settings use it
 * too.
 */
void
_PG_init(void)
{
	/* Every release defines this setting with this flag, which a placeholder lacks. */
	if (GetConfigOptionFlags("pg_keeper.gate_run", true) & GUC_DISALLOW_IN_FILE)
	{
		ereport(WARNING,
				(errcode(ERRCODE_DUPLICATE_OBJECT),
				 errmsg("ignoring a second copy of pg_keeper.so, because the commit gate is already loaded")));
		return;
	}
	if (!process_shared_preload_libraries_in_progress)
	{
		ereport(WARNING,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the commit gate of pg_keeper is not active"),
				 errhint("Add pg_keeper to shared_preload_libraries, and restart the server.")));
		return;
	}

	DefineCustomBoolVariable("pg_keeper.gate",
							 "Acknowledges commits only while the pgkeeper worker holds the lease.",
							 NULL, &gate_enabled, true, PGC_SIGHUP, 0,
							 NULL, GateAssignEnabled, NULL);
	DefineCustomStringVariable(GATE_ORDER_NAME,
							   "Passes an order of the pgkeeper worker to the commit gate.",
							   NULL, &gate_order, "", PGC_SUSET,
							   GUC_NO_SHOW_ALL | GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE,
							   NULL, NULL, NULL);
	DefineCustomStringVariable("pg_keeper.gate_permit",
							   "Holds the permit that goes with the next order of the pgkeeper worker.",
							   NULL, &gate_permit, "", PGC_USERSET,
							   GUC_NO_SHOW_ALL | GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE,
							   check_permit, NULL, NULL);
	DefineCustomBoolVariable("pg_keeper.gate_keeps_sync",
							 "Makes commits wait while synchronous_standby_names is unset, from the next order of the pgkeeper worker on.",
							 NULL, &gate_keeps_sync, false, PGC_USERSET,
							 GUC_NO_SHOW_ALL | GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE,
							 check_session_flag, NULL, NULL);
	DefineCustomBoolVariable("pg_keeper.poll_in_pause",
							 "Marks a poll of a pgkeeper worker that could not take over, as in a pause.",
							 NULL, &poll_in_pause, false, PGC_USERSET,
							 GUC_NO_SHOW_ALL | GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE,
							 NULL, NULL, NULL);
	DefineCustomBoolVariable("pg_keeper.gives_way",
							 "Marks a transaction whose synchronous_commit pgkeeper has lowered.",
							 NULL, &registry_gives_way, false, PGC_USERSET,
							 GUC_NO_SHOW_ALL | GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE,
							 check_session_flag, NULL, NULL);
	define_report("pg_keeper.permit_state",
				  "Shows whether this master may commit without its lease, as JSON.",
				  &permit_state, PermitShowState);
	define_report("pg_keeper.gate_state",
				  "Shows whether the commit gate is open, closed, unarmed or off.",
				  &gate_state, show_gate_state);
	define_report("pg_keeper.gate_run",
				  "Identifies this run of the server to the pgkeeper worker.",
				  &gate_run, GateShowRun);
	define_report("pg_keeper.gate_clock",
				  "Shows the clock of the commit gate, in milliseconds.",
				  &gate_clock, GateShowClock);
	define_report("pg_keeper.gate_version",
				  "Shows the version of the loaded commit gate.",
				  &gate_version, show_version);
	PoolDefineSettings();
	SecretDefineSettings();
	SecretWatchTables();
	GateWatchStandbyNames();
	GateWatchSenderNames();
	GateWatchWalReceiver();
	GateGuardRestoreCommand();
	GateGuardProxyLogins();
	WatcherOpenLibrary();

#if PG_VERSION_NUM >= 150000
	prev_shmem_request_hook = shmem_request_hook;
	shmem_request_hook = gate_shmem_request;
#else
	gate_shmem_request();
#endif
	prev_shmem_startup_hook = shmem_startup_hook;
	shmem_startup_hook = gate_shmem_startup;
	prev_ProcessUtility = ProcessUtility_hook;
	ProcessUtility_hook = gate_ProcessUtility;
	prev_ExecutorStart = ExecutorStart_hook;
	ExecutorStart_hook = gate_ExecutorStart;
	prev_ExecutorEnd = ExecutorEnd_hook;
	ExecutorEnd_hook = gate_ExecutorEnd;
	prev_object_access_hook = object_access_hook;
	object_access_hook = gate_object_access;
	GateRegisterCallback();
}
