/*-------------------------------------------------------------------------
 *
 * pool_session.c
 *	  Turns a session into a pooled one, which many clients use in turn.
 *
 * PgBouncer's connect_query sets pg_keeper.pool.  Only then are the hooks of
 * this file installed, so other sessions pay nothing.  They stay for good.
 * docs/internals/pooled-sessions.md has the design.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "access/xact.h"
#include "catalog/objectaccess.h"
#include "commands/sequence.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "parser/analyze.h"
#include "storage/proc.h"
#include "tcop/utility.h"
#include "utils/fmgroids.h"
#include "utils/guc_tables.h"
#include "utils/memutils.h"
#include "utils/timeout.h"

#include "pool.h"
#include "settings.h"

/* A switchover waits 5 s for the pool's sessions. */
#define MAX_RESERVATION_MS 3000

/*
 * Before 1.26, PgBouncer hangs with TLS if a report straddles the end of its
 * buffer, and fails a login whose reports are cut between TCP segments.
 */
#define MAX_UNFLUSHED_REPORT 1200

#if PG_VERSION_NUM >= 180000
#define RUN_PARAMETERS QueryDesc *query, ScanDirection direction, uint64 count
#define RUN_ARGUMENTS query, direction, count
#else
#define RUN_PARAMETERS QueryDesc *query, ScanDirection direction, uint64 count, bool once
#define RUN_ARGUMENTS query, direction, count, once
#endif

#if PG_VERSION_NUM >= 190000
typedef const JumbleState Jumble;
#else
typedef JumbleState Jumble;
#endif

/* As in libpq/libpq.h, which would need the headers of OpenSSL and Kerberos. */
typedef struct PQcommMethods
{
	void		(*comm_reset) (void);
	int			(*flush) (void);
	int			(*flush_if_writable) (void);
	bool		(*is_send_pending) (void);
	int			(*putmessage) (char type, const char *body, size_t length);
	void		(*putmessage_noblock) (char type, const char *body, size_t length);
} PQcommMethods;

extern PGDLLIMPORT const PQcommMethods *PqCommMethods;

typedef enum Phase
{
	DIRECT,
	REQUESTED,					/* connect_query has not committed yet */
	MARKED,						/* it has, and its answer is under way */
	UNUSED,						/* no client has been here */
	IDLE,						/* the next message may be a replay */
	BUSY,
	REPLAYING,
	REPLAYED,
	BROKEN						/* a replay has failed */
} Phase;

static Phase phase = DIRECT;
static const char *mark = NULL;	/* the value of pg_keeper.pool in connect_query */
static const char *tracked_names = "";
static size_t unflushed = 0;	/* at least the bytes that await their flush */

/* The values of the two settings, which we never read. */
static char *pool_setting;
static char *pool_version;

static bool may_have_set = false;	/* since the carrier was reported */
static bool has_created = false;	/* an object, in this transaction */
static bool is_commit_checked = false;

/* See reserve_session. */
static uint64 token = 0;
static TimeoutId reservation_timer;
static bool is_reserved = false;
static volatile sig_atomic_t has_reservation_expired = false;

static GucRealCheckHook prev_check_seed;
static const PQcommMethods *prev_methods;
static PQcommMethods pooled_methods;
static ProcessUtility_hook_type prev_ProcessUtility;
static ExecutorRun_hook_type prev_ExecutorRun;
static object_access_hook_type prev_object_access;
static post_parse_analyze_hook_type prev_post_parse_analyze;

static void
after_settings_may_have_changed(void)
{
	PoolRestoreLoginSettings();
	PoolCheckInputSettings();
}

/* The last client's timeouts must not end the replay. */
static void
begin_replay(void)
{
	phase = REPLAYING;
	disable_timeout(STATEMENT_TIMEOUT, true);
	if (get_timeout_indicator(STATEMENT_TIMEOUT, true))
		QueryCancelPending = false;
	PoolResetSettings();
}

static void
pool_ProcessUtility(PlannedStmt *pstmt, const char *text, bool is_read_only, ProcessUtilityContext context,
					ParamListInfo params, QueryEnvironment *environment, DestReceiver *dest, QueryCompletion *qc)
{
	/* The statement may be freed when it has run. */
	Node	   *stmt = pstmt->utilityStmt;
	bool		is_top_level = context == PROCESS_UTILITY_TOPLEVEL;
	bool		is_set = IsA(stmt, VariableSetStmt);
	bool		is_discard_all = IsA(stmt, DiscardStmt) && ((DiscardStmt *) stmt)->target == DISCARD_ALL;
	char	   *prepared = IsA(stmt, PrepareStmt) ? pstrdup(((PrepareStmt *) stmt)->name) : NULL;

	if ((phase == UNUSED || phase == IDLE) && is_set && is_top_level && PoolReadReplay(text, phase == UNUSED))
		begin_replay();
	if (phase == REPLAYING)
		return;

	PoolCheckBoundStatement();
	PoolCheckUtility(stmt);
	if (IsA(stmt, DeallocateStmt) && PoolDeallocate(((DeallocateStmt *) stmt)->name, is_top_level))
		return;
	may_have_set |= !IsA(stmt, TransactionStmt);

	(prev_ProcessUtility ? prev_ProcessUtility : standard_ProcessUtility)
		(pstmt, text, is_read_only, context, params, environment, dest, qc);

	if (prepared != NULL)
		PoolNotePrepare(prepared);
	if (is_set || is_discard_all)
		after_settings_may_have_changed();
}

static void
pool_ExecutorRun(RUN_PARAMETERS)
{
	PoolCheckBoundStatement();
	(prev_ExecutorRun ? prev_ExecutorRun : standard_ExecutorRun) (RUN_ARGUMENTS);
	if (may_have_set && !IsInParallelMode())
		after_settings_may_have_changed();
}

static void
pool_object_access(ObjectAccessType access, Oid class, Oid object, int sub, void *arg)
{
	if (prev_object_access)
		prev_object_access(access, class, object, sub, arg);
	if (access == OAT_POST_CREATE)
		has_created = true;
	else if (access == OAT_FUNCTION_EXECUTE)
	{
		PoolCheckFunction(object);
		may_have_set |= object == F_SET_CONFIG || object >= FirstGenbkiObjectId;
	}
}

static void
pool_post_parse_analyze(ParseState *state, Query *query, Jumble *jumble)
{
	if (prev_post_parse_analyze)
		prev_post_parse_analyze(state, query, jumble);
	PoolNoteParse();
}

/* The twin of setseed. */
static bool
check_seed(double *value, void **extra, GucSource source)
{
	if (source == PGC_S_SESSION)
		PoolCheckFunction(F_SETSEED);
	return prev_check_seed(value, extra, source);
}

static void
end_reservation(void)
{
	if (IsTransactionOrTransactionBlock())
		return;
	has_reservation_expired = true;
	ProcDiePending = InterruptPending = true;
}

/*
 * Some drivers parse the unnamed statement, wait for the answer, and then run
 * it.  PgBouncer keeps a session with its client if a message follows
 * ReadyForQuery at once.  Only the client's next message can release it, so a
 * client that sends none must lose its connection.
 *
 * If PgBouncer releases the session all the same, the token in the carrier
 * causes a replay, which drops the unnamed statement.
 */
static void
reserve_session(void)
{
	static const char report[] = "pgk.reserved\0on";

	prev_methods->putmessage('S', report, sizeof(report));
	enable_timeout_after(reservation_timer, MAX_RESERVATION_MS);
	is_reserved = true;
}

/* Brings the carrier up to date.  Returns true if the client still needs this session. */
static bool
prepare_for_next_client(void)
{
	bool		needs_session = PoolEndStatementCycle();
	bool		has_changed = may_have_set || needs_session || token != 0 || PoolColumnsHaveChanged();

	if (phase == BROKEN)
		ereport(FATAL,
				errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				errmsg("could not restore the settings of a client of the pool"));

	if (may_have_set)
	{
		PoolRememberSettings();
		PoolCheckInputSettings();
		may_have_set = false;
	}
	if (!needs_session)
		token = 0;
	else if (token == 0)
		token = (uint64) GetCurrentStatementStartTimestamp() << 22 | MyProcPid;
	if (has_changed)
		PoolReportCarrier(list_concat_copy(PoolRememberedSettings(), PoolColumnEntries()), token);

	/* Forgets lastval and currval. */
	ResetSequenceCaches();

	/* The client's timeout would end a session that is no longer its own. */
	if (IdleSessionTimeout > 0 && GateFindSetting("idle_session_timeout")->source == PGC_S_SESSION)
		disable_timeout(IDLE_SESSION_TIMEOUT, false);
	return needs_session;
}

static int
put_ready(const char *status, size_t length)
{
	bool		needs_session = false;
	int			result;

	if (phase == MARKED)
		PoolReportWelcome();
	else if (*status == 'I')
		needs_session = prepare_for_next_client();
	else if (may_have_set)
		PoolCheckInputSettings();

	result = prev_methods->putmessage('Z', status, length);
	if (needs_session)
		reserve_session();
	unflushed = 0;

	/* The first client's carrier must change from the welcome, even if it sets nothing. */
	may_have_set |= phase == MARKED;
	phase = phase == MARKED ? UNUSED : *status == 'I' ? IDLE : BUSY;
	return result;
}

/* PostgreSQL has no hook for the moment before ReadyForQuery, so we watch the messages to the client. */
static int
pool_putmessage(char type, const char *body, size_t length)
{
	StringInfo	explained;

	if (type == 'S' && unflushed + 5 + length > MAX_UNFLUSHED_REPORT)
	{
		prev_methods->flush();
		unflushed = 0;
	}
	unflushed += 5 + length;

	/* Notices and reports can come at any time. */
	if (type == 'N' || type == 'S')
		return prev_methods->putmessage(type, body, length);

	if (is_reserved)
		disable_timeout(reservation_timer, false);
	is_reserved = false;
	PoolNoteMessage(type);
	if (type == 'Z')
		return put_ready(body, length);
	if (phase == UNUSED || phase == IDLE)
		phase = BUSY;
	if (type == 'E' && (explained = PoolExplainError(body, has_reservation_expired)) != NULL)
		return prev_methods->putmessage(type, explained->data, explained->len);
	return prev_methods->putmessage(type, body, length);
}

/* Our hooks come last, so that pg_stat_statements and audit logs do not get the replays. */
static void
mark_session(void)
{
	struct config_real *seed = GateRealOf(GateFindSetting("seed"));

	tracked_names = PoolTrackParameters(mark);
	PoolKeepSettingsAsDefaults();
	reservation_timer = RegisterTimeout(USER_TIMEOUT, end_reservation);

	prev_check_seed = seed->check_hook;
	seed->check_hook = check_seed;
	prev_ProcessUtility = ProcessUtility_hook;
	ProcessUtility_hook = pool_ProcessUtility;
	prev_ExecutorRun = ExecutorRun_hook;
	ExecutorRun_hook = pool_ExecutorRun;
	prev_object_access = object_access_hook;
	object_access_hook = pool_object_access;
	prev_post_parse_analyze = post_parse_analyze_hook;
	post_parse_analyze_hook = pool_post_parse_analyze;
	prev_methods = PqCommMethods;
	pooled_methods = *prev_methods;
	pooled_methods.putmessage = pool_putmessage;
	PqCommMethods = &pooled_methods;
	phase = MARKED;
}

/*
 * Refuses the commit of a pooled client that leaves state behind.  The commit
 * gate calls this too, before a library such as postgres_fdw commits elsewhere.
 */
void
PoolBeforeCommit(void)
{
	MemoryContext before;

	if (phase < UNUSED || phase > BUSY || is_commit_checked)
		return;

	/* A procedure that commits in a loop calls us in a context that lasts. */
	before = MemoryContextSwitchTo(TopTransactionContext);

	/* A trigger in C can change a setting without any hook. */
	may_have_set |= TransactionIdIsValid(GetTopTransactionIdIfAny());

	if (may_have_set && !PoolFitsCarrier(PoolCheckSettings()))
		PoolRefuse("Use SET LOCAL",
				   "the settings of this client are too long for the pool");
	PoolCheckPrepared();
	if (has_created)
		PoolCheckTemporaryObjects();
	is_commit_checked = true;
	MemoryContextSwitchTo(before);
}

static void
pool_xact_callback(XactEvent event, void *arg)
{
	bool		is_commit = event == XACT_EVENT_PRE_COMMIT || event == XACT_EVENT_PRE_PREPARE;

	if (!is_commit && event != XACT_EVENT_ABORT)
		return;
	if (phase == REQUESTED && is_commit)
		mark_session();
	else if (phase == REPLAYING && is_commit)
	{
		PoolApplyReplay();
		may_have_set = true;
		phase = REPLAYED;
	}
	else if (is_commit)
		PoolBeforeCommit();
	else if (phase == REPLAYING || phase == REPLAYED)
		phase = BROKEN;
	else
		PoolDropPrepared();
	has_created = is_commit_checked = false;
}

/* A default of a role or a database must not mark direct sessions. */
static bool
check_pool(char **value, void **extra, GucSource source)
{
	return source == PGC_S_DEFAULT || source == PGC_S_SESSION;
}

/* The work can fail, so it waits for the commit. */
static void
assign_pool(const char *names, void *extra)
{
	if (phase != DIRECT || names == NULL || *names == '\0' || MyProcPort == NULL)
		return;
	mark = MemoryContextStrdup(TopMemoryContext, names);
	RegisterXactCallback(pool_xact_callback, NULL);
	phase = REQUESTED;
}

static const char *
show_pool(void)
{
	return tracked_names;
}

void
PoolDefineSettings(void)
{
	int			flags = GUC_NO_SHOW_ALL | GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE;

	DefineCustomStringVariable("pg_keeper.pool",
							   "Marks the session as one of a pool, and shows the parameters that the pool must track.",
							   NULL, &pool_setting, "", PGC_USERSET, flags,
							   check_pool, assign_pool, show_pool);
	DefineCustomStringVariable("pg_keeper.pool_version",
							   "Shows a pool that this server can keep its clients apart.",
							   NULL, &pool_version, "1", PGC_INTERNAL, flags,
							   NULL, NULL, NULL);
}
