/*
 * A library for PostgreSQL that does what third-party libraries do beside the commit gate. NAME is the prefix of its
 * settings, which say what it does just before a commit. If a session loads it, it also handles SIGINT, as PostGIS does.
 */
#include "postgres.h"

#include <signal.h>

#include "access/heapam.h"
#include "access/table.h"
#include "access/xact.h"
#include "executor/spi.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "utils/guc.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"

PG_MODULE_MAGIC;

extern PGDLLEXPORT void _PG_init(void);

static char *commit_sql;
static int	commit_row;
static bool commit_waits;

#if PG_VERSION_NUM < 180000
static pqsigfunc prev_handler;

static void
handle_cancel(int signo)
{
	prev_handler(signo);
}

static void
chain_handler(void)
{
	prev_handler = pqsignal(SIGINT, handle_cancel);
}
#else
/* From version 18 on, pqsignal() does not return the previous handler. */
static struct sigaction prev_action;

static void
handle_cancel(int signo, siginfo_t *info, void *context)
{
	if (prev_action.sa_flags & SA_SIGINFO)
		prev_action.sa_sigaction(signo, info, context);
	else
		prev_action.sa_handler(signo);
}

static void
chain_handler(void)
{
	struct sigaction action = {.sa_sigaction = handle_cancel,.sa_flags = SA_RESTART | SA_SIGINFO};

	sigaction(SIGINT, &action, &prev_action);
}
#endif

static void
run_sql(void)
{
	PushActiveSnapshot(GetTransactionSnapshot());
	SPI_connect();
	SPI_execute(commit_sql, false, 0);
	SPI_finish();
	PopActiveSnapshot();
}

/* Inserts into the table t without the executor, so that no hook sees it. */
static void
insert_row(void)
{
	Relation	table = table_openrv(makeRangeVar("public", "t", -1), RowExclusiveLock);
	Datum		value = Int32GetDatum(commit_row);
	bool		is_null = false;

	PushActiveSnapshot(GetTransactionSnapshot());
	simple_heap_insert(table, heap_form_tuple(RelationGetDescr(table), &value, &is_null));
	PopActiveSnapshot();
	table_close(table, NoLock);
}

static void
before_commit(XactEvent event, void *arg)
{
	if (event != XACT_EVENT_PRE_COMMIT)
		return;
	if (commit_sql[0] != '\0')
		run_sql();
	if (commit_row != 0)
		insert_row();
	while (commit_waits)
	{
		CHECK_FOR_INTERRUPTS();
		pg_usleep(10000);
	}
}

void
_PG_init(void)
{
	DefineCustomStringVariable(NAME ".commit_sql", "Statements to run.", NULL, &commit_sql, "",
							   PGC_USERSET, 0, NULL, NULL, NULL);
	DefineCustomIntVariable(NAME ".commit_row", "A row to insert.", NULL, &commit_row, 0, 0, PG_INT32_MAX,
							PGC_USERSET, 0, NULL, NULL, NULL);
	DefineCustomBoolVariable(NAME ".commit_waits", "Waits until it is cancelled.", NULL, &commit_waits, false,
							 PGC_USERSET, 0, NULL, NULL, NULL);
	RegisterXactCallback(before_commit, NULL);
	if (!process_shared_preload_libraries_in_progress)
		chain_handler();
}
