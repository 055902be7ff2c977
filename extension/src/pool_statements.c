/*-------------------------------------------------------------------------
 *
 * pool_statements.c
 *	  Keeps prepared statements right in a pooled session.
 *
 * PgBouncer renames a driver's named statements.  All clients that prepare the
 * same text share one statement, which the session has parsed only once.  The
 * unnamed statement and those of the command PREPARE are unknown to PgBouncer.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "commands/prepare.h"
#include "common/hashfn.h"
#include "common/string.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "parser/analyze.h"
#include "parser/parse_expr.h"
#include "parser/parser.h"
#include "pgtime.h"
#include "tcop/pquery.h"
#include "tcop/tcopprot.h"
#include "utils/array.h"
#include "utils/memutils.h"
#include "utils/plancache.h"

#include "pool.h"

#if PG_VERSION_NUM >= 190000
#define standard_conforming_strings true
#endif

/* What held at the first execution of a shared statement.  It lives in the statement's memory context. */
typedef struct Origin
{
	MemoryContextCallback link;
	uint32		row_type;
	uint32		syntax;
	bool		reads_clock;
	bool		has_star;
} Origin;

/* The names that PREPARE has made in this transaction, in TopMemoryContext. */
static List *prepared_names = NIL;

static bool is_bound = false;	/* a Bind awaits its Execute */
static PoolDescribed described = POOL_NOT_DESCRIBED;	/* for that Bind */
static bool is_statement_described = false; /* since the last Bind */
static bool has_own_unnamed = false;	/* the present client has parsed it */
static bool is_unnamed_unused = false;	/* and has not run anything since */

/* Call it for each parse analysis.  Only the context shows that it is for the unnamed statement. */
void
PoolNoteParse(void)
{
	if (strcmp(CurrentMemoryContext->name, "unnamed prepared statement") == 0)
		has_own_unnamed = is_unnamed_unused = true;
}

/* Call it when the session may go to another client.  Returns true if this one is about to run its unnamed statement. */
bool
PoolEndStatementCycle(void)
{
	is_bound = false;
	has_own_unnamed = is_unnamed_unused;
	return is_unnamed_unused;
}

static uint32
hash_row_type(TupleDesc row)
{
	uint32		hash = 0;

	for (int i = 0; row != NULL && i < row->natts; i++)
	{
		Form_pg_attribute column = TupleDescAttr(row, i);

		hash = hash_combine(hash, column->atttypid);
		hash = hash_combine(hash, string_hash(NameStr(column->attname), NAMEDATALEN));
	}
	return hash;
}

/* The settings that have decided what the statement's text means.  PostgreSQL never parses the text again. */
static uint32
syntax_of(const char *text)
{
	return (strchr(text, '\\') != NULL && !standard_conforming_strings ? 1 : 0) +
		(pg_is_ascii(text) ? 0 : 2 * (1 + pg_get_client_encoding()));
}

/* The parser replaces a literal such as 'now' with the present time. */
static bool
has_clock_literal(const char *text)
{
	static const char *const words[] = {"now", "today", "tomorrow", "yesterday"};

	while ((text = strchr(text, '\'')) != NULL)
	{
		text++;
		for (int i = 0; i < lengthof(words); i++)
			if (pg_strncasecmp(text, words[i], strlen(words[i])) == 0)
				return true;
	}
	return false;
}

/* Whether a migration can change the number or order of the columns.  It leaves out count(*) and comments. */
static bool
has_star(const char *text)
{
	for (const char *star = text; (star = strchr(star, '*')) != NULL; star++)
		if (star != text && star[-1] != '(' && star[-1] != '/' && star[1] != '/')
			return true;
	return pg_strncasecmp(text, "table", 5) == 0;
}

static void
marks_origin(void *arg)
{
}

static Origin *
origin_of(CachedPlanSource *source)
{
	Origin	   *origin;

	for (MemoryContextCallback *link = source->context->reset_cbs; link != NULL; link = link->next)
		if (link->func == marks_origin)
			return link->arg;

	origin = MemoryContextAlloc(source->context, sizeof(Origin));
	origin->link.func = marks_origin;
	origin->link.arg = origin;
	origin->has_star = source->resultDesc != NULL && has_star(source->query_string);
	origin->row_type = hash_row_type(source->resultDesc);
	origin->syntax = syntax_of(source->query_string);
	origin->reads_clock = source->raw_parse_tree != NULL && analyze_requires_snapshot(source->raw_parse_tree) &&
		has_clock_literal(source->query_string);
	MemoryContextRegisterResetCallback(source->context, &origin->link);

	/*
	 * After a migration, a client that prepares the text anew must get the
	 * new columns, and not "cached plan must not change result type".
	 * PostgreSQL only asserts that this flag is set.
	 */
#ifndef USE_ASSERT_CHECKING
	source->fixed_result = false;
#endif
	return origin;
}

static uint32
hash_text(const CachedPlanSource *source)
{
	return hash_bytes((const unsigned char *) source->query_string, strlen(source->query_string));
}

/* PoolExplainError knows this error by the function's name. */
static void
PoolCheckResultType(bool is_expected)
{
	if (!is_expected)
		ereport(ERROR,
				errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				errmsg("cached plan must not change result type"));
}

/* Whether a Bind is in progress whose client expects other columns. */
static bool
is_binding_outdated(bool has_failed)
{
	Portal		portal = GetPortalByName("");
	PreparedStatement *statement = portal && portal->prepStmtName ? FetchPreparedStatement(portal->prepStmtName, false) : NULL;
	CachedPlanSource *source = statement ? statement->plansource : NULL;

	/* The unnamed portal may be from an earlier Bind. */
	return source != NULL && source->query_string == debug_query_string && has_star(source->query_string) &&
		PoolFindsColumnsChanged(hash_text(source), hash_row_type(source->resultDesc), has_failed);
}

/* Call it for each message to the client. */
void
PoolNoteMessage(char type)
{
	switch (type)
	{
		case '2':				/* BindComplete */
			/* PostgreSQL's own error comes instead of this, and some drivers prepare anew only then. */
			PoolCheckResultType(is_statement_described || !is_binding_outdated(false));
			is_bound = true;
			described = is_statement_described ? POOL_STATEMENT_DESCRIBED : POOL_NOT_DESCRIBED;
			is_statement_described = is_unnamed_unused = false;
			break;
		case 't':				/* ParameterDescription */
			is_statement_described = true;
			PoolForgetOutdatedColumns();
			break;
		case 'T':				/* RowDescription */
			if (described == POOL_NOT_DESCRIBED)
				described = POOL_PORTAL_DESCRIBED;
			break;
		case 'E':				/* ErrorResponse */
			is_binding_outdated(true);
			is_unnamed_unused = false;
			break;
		case '3':				/* CloseComplete */
		case 'C':				/* CommandComplete */
		case 'I':				/* EmptyQueryResponse */
			is_unnamed_unused = false;
			break;
		case 'Z':				/* ReadyForQuery */
			is_statement_described = false;
			break;
		default:
			break;
	}
}

/* Call it before each execution. */
void
PoolCheckBoundStatement(void)
{
	PreparedStatement *statement;
	CachedPlanSource *source;
	Origin	   *origin;

	if (!is_bound)
		return;
	is_bound = false;
	if (ActivePortal == NULL || ActivePortal->cplan == NULL)
		return;
	if (ActivePortal->prepStmtName == NULL)
	{
		if (!has_own_unnamed)
			PoolRefuse("Give the statement a name",
					   "the unnamed prepared statement is from an earlier transaction, and may be another client's");
		return;
	}
	if ((statement = FetchPreparedStatement(ActivePortal->prepStmtName, false)) == NULL)
		return;
	source = statement->plansource;
	origin = origin_of(source);

	if (origin->syntax != syntax_of(source->query_string))
		PoolRefuse("Pass the text as a parameter",
				   "another client has prepared this statement with another client_encoding or standard_conforming_strings");

	/*
	 * A driver that has not asked for the columns may still expect old ones.
	 * Tracking every statement for each client would make all carriers differ,
	 * so one without a star is compared only with its first execution here.
	 */
	PoolCheckResultType(origin->has_star
						? PoolExpectsColumns(hash_text(source), hash_row_type(source->resultDesc), described)
						: described != POOL_NOT_DESCRIBED || origin->row_type == hash_row_type(source->resultDesc));

	if (origin->reads_clock)
	{
		source->is_valid = false;
		if (source->gplan != NULL)
			source->gplan->is_valid = false;
	}
}

/*
 * Call it whenever a setting may have changed, also for one transaction.  These
 * settings decide the values of a statement's literals.
 */
void
PoolCheckInputSettings(void)
{
	static const pg_tz *last_zone = NULL;
	static int	last_styles = 0;
	int			styles = DateOrder | IntervalStyle << 4 | Transform_null_equals << 8 | Array_nulls << 9;

	if (session_timezone != last_zone || styles != last_styles)
		ResetPlanCache();
	last_zone = session_timezone;
	last_styles = styles;
}

void
PoolNotePrepare(const char *name)
{
	MemoryContext before = MemoryContextSwitchTo(TopMemoryContext);

	prepared_names = lappend(prepared_names, pstrdup(name));
	MemoryContextSwitchTo(before);
}

/*
 * Does the work of DEALLOCATE, where NULL means ALL.  Returns false if that is
 * left to PostgreSQL.
 *
 * Drivers before libpq 17 drop their statements with this command, by a name
 * that PgBouncer has replaced.  An error would abort their transaction, and
 * some hide it.  PgBouncer notices DEALLOCATE ALL only at the top level.
 */
bool
PoolDeallocate(const char *name, bool is_top_level)
{
	ListCell   *cell;

	foreach(cell, prepared_names)
	{
		char	   *own = lfirst(cell);

		if (name == NULL || strcmp(own, name) == 0)
		{
			DropPreparedStatement(own, false);
			prepared_names = foreach_delete_current(prepared_names, cell);
			pfree(own);
		}
	}
	return name != NULL || !is_top_level;
}

/* Call it before a commit. */
void
PoolCheckPrepared(void)
{
	if (prepared_names != NIL)
		PoolRefuse("Use the driver's prepared statements, DEALLOCATE it in the same transaction",
				   "the pool cannot keep the statement \"%s\" of PREPARE beyond this transaction", (char *) linitial(prepared_names));
}

/* Call it at an abort, which PREPARE would survive. */
void
PoolDropPrepared(void)
{
	PoolDeallocate(NULL, false);
}
