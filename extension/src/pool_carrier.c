/*-------------------------------------------------------------------------
 *
 * pool_carrier.c
 *	  Lets PgBouncer carry a client's settings from one session to the next.
 *
 * PgBouncer remembers, for each client and for each session, the last reported
 * value of the parameters that it tracks.  Before it gives a session to a
 * client, it sends one message with a SET for each value that differs: the
 * replay.  We report all settings as one text, the carrier, in parameters of
 * our own.
 *
 * PgBouncer compares values without case, and silently skips one that has over
 * 125 bytes when quoted.  So the carrier has no capitals, quotes or backslashes,
 * and is cut into parts.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "libpq/pqformat.h"
#include "mb/pg_wchar.h"
#include "parser/parser.h"
#include "utils/guc_tables.h"
#include "utils/memutils.h"
#include "utils/varlena.h"

#include "pool.h"
#include "settings.h"

/* Short names keep the reports at a session's start within one TCP segment. */
#define PART_PREFIX "pgk.p"
#define PART_COUNT 32
#define PART_LENGTH 120

/* Each part begins with this, so that none is empty.  Only a new client's first part does not. */
#define PART_MARK '-'

typedef char Part[1 + PART_LENGTH + 1];

/* Every pool tracks these, and the parts.  src/proxy/files/pool-session.ts has the same list. */
#define USUAL_NAMES \
	"IntervalStyle,search_path,role,statement_timeout,lock_timeout,transaction_timeout," \
	"idle_in_transaction_session_timeout,idle_session_timeout,default_transaction_isolation," \
	"default_transaction_read_only,default_transaction_deferrable,synchronous_commit,client_min_messages," \
	"extra_float_digits,bytea_output,row_security,work_mem,maintenance_work_mem,jit,geqo,plan_cache_mode," \
	"scram_iterations"

/* What PgBouncer has for this session.  An empty part must be reported again. */
static Part reported[PART_COUNT];

/* Drivers rely on the reports of these, so PgBouncer has their true values. */
static List *true_names = NIL;

/*
 * These are tracked only so that clients may give them at login.  We report a
 * constant for each.  So PgBouncer replays one only for a new client that has
 * given it, whatever the session's last client had.
 */
static List *login_names = NIL;

/* The last replay.  PostgreSQL resets MessageContext before ReadyForQuery, when we still need this. */
static MemoryContext replay_context;
static List *carried;
static List *given;

static bool
has_name(List *names, const char *name)
{
	ListCell   *cell;

	foreach(cell, names)
		if (pg_strcasecmp(lfirst(cell), name) == 0)
			return true;
	return false;
}

static int
part_number(const char *name)
{
	char	   *end;
	long		number;

	if (strncmp(name, PART_PREFIX, strlen(PART_PREFIX)) != 0 || !isdigit((unsigned char) name[strlen(PART_PREFIX)]))
		return -1;
	number = strtol(name + strlen(PART_PREFIX), &end, 10);
	return *end == '\0' && number < PART_COUNT ? number : -1;
}

static void
report(const char *name, const char *value)
{
	StringInfoData message;

	pq_beginmessage(&message, 'S');
	pq_sendstring(&message, name);
	pq_sendstring(&message, value);
	pq_endmessage(&message);
}

static void
report_part(int number, const char *value)
{
	if (strcmp(reported[number], value) == 0)
		return;
	snprintf(reported[number], sizeof(Part), "%s", value);
	report(psprintf(PART_PREFIX "%d", number), value);
}

/* Servers before 16 lack scram_iterations, but libpq hashes new passwords with the reported number. */
static void
report_constant(const char *name)
{
	report(name, pg_strcasecmp(name, "scram_iterations") == 0 ? "4096" : "default");
}

/*
 * "mark" is "on", and then the further names that the pool tracks, each after a
 * comma.  Returns all names, as track_extra_parameters must have them.
 */
const char *
PoolTrackParameters(const char *mark)
{
	MemoryContext before = MemoryContextSwitchTo(TopMemoryContext);
	StringInfoData names;
	List	   *list;
	ListCell   *cell;

	replay_context = AllocSetContextCreate(TopMemoryContext, "pg_keeper replay", ALLOCSET_DEFAULT_SIZES);
	initStringInfo(&names);
	appendStringInfo(&names, USUAL_NAMES "%s", mark + strcspn(mark, ","));
	if (!SplitGUCList(pstrdup(names.data), ',', &list))
		ereport(FATAL,
				errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				errmsg("pg_keeper.pool must be a list of names"));
	true_names = list_make5("client_encoding", "DateStyle", "TimeZone", "standard_conforming_strings", "application_name");
	foreach(cell, list)
	{
		char	   *name = lfirst(cell);
		struct config_generic *variable = GateLookUpSetting(name);

		/*
		 * PgBouncer cannot replay every search_path.  And it would keep an
		 * outdated default_transaction_read_only after an operator's change.
		 */
		if (pg_strcasecmp(name, "search_path") == 0 || pg_strcasecmp(name, "default_transaction_read_only") == 0)
			variable->flags &= ~GUC_REPORT;

		if (variable == NULL || (variable->flags & GUC_REPORT) == 0)
			login_names = lappend(login_names, name);
		else if (!has_name(true_names, name))
			true_names = lappend(true_names, name);
	}
	for (int i = 0; i < PART_COUNT; i++)
		appendStringInfo(&names, "," PART_PREFIX "%d", i);
	MemoryContextSwitchTo(before);
	return names.data;
}

/*
 * PgBouncer gives each new client the values that its first session has
 * reported at the start.  The first part is unique to this session, so a new
 * client causes a replay on every other one.
 */
void
PoolReportWelcome(void)
{
	uint64		unique;
	ListCell   *cell;

	if (!pg_strong_random(&unique, sizeof(unique)))
		elog(FATAL, "could not generate a random number");
	report_part(0, psprintf("new " UINT64_FORMAT, unique));
	for (int i = 1; i < PART_COUNT; i++)
		report_part(i, "-");
	foreach(cell, login_names)
		report_constant(lfirst(cell));
}

static void
append_escaped(StringInfo text, const char *value)
{
	for (const unsigned char *c = (const unsigned char *) value; *c != '\0'; c++)
		if (*c >= 'A' && *c <= 'Z')
		{
			appendStringInfoChar(text, '^');
			appendStringInfoChar(text, pg_ascii_tolower(*c));
		}
		else if (*c < ' ' || *c > '~' || strchr("'\\%^;=", *c) != NULL)
			appendStringInfo(text, "%%%02x", *c);
		else
			appendStringInfoChar(text, *c);
}

static void
append_entry(StringInfo text, const PoolEntry *entry)
{
	appendStringInfoChar(text, entry->kind);
	append_escaped(text, entry->name);
	appendStringInfoChar(text, '=');
	append_escaped(text, entry->value);
	appendStringInfoChar(text, ';');
}

/* Unescapes in place, up to "end" or the end of the text, and moves past that. */
static char *
take_escaped(char **position, char end)
{
	char	   *start = *position;
	char	   *from = start;
	char	   *to = start;

	while (*from != '\0' && *from != end)
		if (from[0] == '^' && from[1] != '\0')
		{
			*to++ = pg_ascii_toupper(from[1]);
			from += 2;
		}
		else if (from[0] == '%' && from[1] != '\0' && from[2] != '\0')
		{
			char		digits[] = {from[1], from[2], '\0'};

			*to++ = (char) strtol(digits, NULL, 16);
			from += 3;
		}
		else
			*to++ = *from++;
	*position = *from == '\0' ? from : from + 1;
	*to = '\0';
	pg_verifymbstr(start, strlen(start), false);
	return start;
}

/* The room for "t=", a number of 64 bits, and ";". */
#define TOKEN_LENGTH 23

/*
 * Returns false if the settings do not fit.  Names that are only defined, and
 * expected columns, come last and may be left out: an application must not fail
 * for the number of its names in SET LOCAL, or of its statements.
 */
static bool
encode(StringInfo text, List *entries)
{
	ListCell   *cell;

	initStringInfo(text);
	foreach(cell, entries)
	{
		PoolEntry  *entry = lfirst(cell);
		int			length = text->len;

		append_entry(text, entry);
		if (text->len > PART_COUNT * PART_LENGTH - TOKEN_LENGTH)
		{
			text->data[text->len = length] = '\0';
			return entry->kind == POOL_DEFINED || entry->kind == POOL_COLUMNS;
		}
	}
	return true;
}

bool
PoolFitsCarrier(List *entries)
{
	StringInfoData text;

	return encode(&text, entries);
}

/* With a token other than 0, every other client causes a replay here, and this client causes one elsewhere. */
void
PoolReportCarrier(List *entries, uint64 token)
{
	StringInfoData text;

	if (!encode(&text, entries))
		ereport(FATAL,
				errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				errmsg("the settings of this client are too long for the pool"),
				errhint("Shorten them, or " POOL_BYPASS));
	if (token != 0)
		append_entry(&text, PoolMakeEntry(POOL_TOKEN, "", psprintf(UINT64_FORMAT, token)));
	for (int i = 0; i < PART_COUNT; i++)
	{
		Part		part = {PART_MARK};

		if (i * PART_LENGTH < text.len)
			memcpy(part + 1, text.data + i * PART_LENGTH, Min(PART_LENGTH, text.len - i * PART_LENGTH));
		report_part(i, part);
	}
}

static List *
decode(Part *parts)
{
	StringInfoData text;
	List	   *entries = NIL;

	initStringInfo(&text);
	for (int i = 0; i < PART_COUNT; i++)
		if (parts[i][0] == PART_MARK)
			appendStringInfoString(&text, parts[i] + 1);
	for (char *position = text.data; *position != '\0';)
	{
		PoolEntryKind kind = *position++;
		char	   *name = take_escaped(&position, '=');

		entries = lappend(entries, PoolMakeEntry(kind, name, take_escaped(&position, ';')));
	}
	return entries;
}

/* NULL unless the statement is a SET as PgBouncer writes it.  Then it points after the equals sign. */
static const char *
replayed_text(const RawStmt *raw, const char *text)
{
	const VariableSetStmt *set = (const VariableSetStmt *) raw->stmt;
	const char *start = text + raw->stmt_location;
	int			length;

	if (!IsA(set, VariableSetStmt) || set->kind != VAR_SET_VALUE || raw->stmt_len == 0)
		return NULL;
	length = strlen(set->name);
	if (strncmp(start, "SET ", 4) != 0 || pg_strncasecmp(start + 4, set->name, length) != 0 || start[4 + length] != '=')
		return NULL;
	return start + 4 + length + 1;
}

/* The value as the client has written it in its login. */
static char *
replayed_value(RawStmt *raw, const char *text)
{
	VariableSetStmt *set = (VariableSetStmt *) raw->stmt;
	const char *start = replayed_text(raw, text);
	char	   *value = pnstrdup(start, text + raw->stmt_location + raw->stmt_len - start);

	/* PgBouncer does not quote search_path. */
	if (strchr(value, '\'') != NULL)
		value = ExtractSetVariableArgs(set);

	/* The message was converted from the last client's encoding, but a login is never converted. */
	value = pstrdup(pg_server_to_client(value, strlen(value)));
	pg_verifymbstr(value, strlen(value), false);
	return value;
}

/*
 * Call it for a message that begins with SET, outside a transaction.  Returns
 * true if the message is a replay.  PoolApplyReplay must then follow.
 *
 * A replay has a part of the carrier.  The exception is the first message of
 * the session whose welcome PgBouncer has kept, which has only a new client's
 * login settings.
 */
bool
PoolReadReplay(const char *text, bool is_unused_session)
{
	MemoryContext before;
	List	   *statements;
	ListCell   *cell;
	Part		parts[PART_COUNT];
	bool		has_part = false;
	bool		has_other_statement = false;
	bool		has_other_name = false;
	bool		is_new_client;

	if (!is_unused_session && strstr(text, "SET " PART_PREFIX) == NULL)
		return false;
	statements = raw_parser(text, RAW_PARSE_DEFAULT);
	foreach(cell, statements)
	{
		RawStmt    *raw = lfirst(cell);
		const char *name = replayed_text(raw, text) ? ((VariableSetStmt *) raw->stmt)->name : NULL;

		if (name == NULL)
			has_other_statement = true;
		else if (part_number(name) >= 0)
			has_part = true;
		else if (!has_name(true_names, name) && !has_name(login_names, name))
			has_other_name = true;
	}

	/*
	 * PgBouncer does not quote a login's search_path.  A statement in it, or a
	 * comment that hides the parts, would get the last client's settings.
	 */
	if (has_part ? has_other_statement : strstr(text, ";SET " PART_PREFIX) != NULL)
		ereport(FATAL,
				errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				errmsg("a setting that a client of the pool has given at login is invalid"));
	if (!has_part && (!is_unused_session || has_other_statement || has_other_name))
		return false;

	MemoryContextReset(replay_context);
	before = MemoryContextSwitchTo(replay_context);
	memcpy(parts, reported, sizeof(parts));
	given = NIL;
	foreach(cell, statements)
	{
		RawStmt    *raw = lfirst(cell);
		const char *name = ((VariableSetStmt *) raw->stmt)->name;
		int			number = part_number(name);

		if (number >= 0)
		{
			snprintf(parts[number], sizeof(Part), "%s", replayed_value(raw, text));
			reported[number][0] = '\0';
		}
		else
			given = lappend(given, PoolMakeEntry(POOL_LOGIN, name, replayed_value(raw, text)));
		if (has_name(login_names, name))
			report_constant(name);
	}

	/* PgBouncer has left out the true values that the client shares with the last one. */
	foreach(cell, true_names)
		if (PoolFindEntry(given, POOL_LOGIN, lfirst(cell)) == NULL)
			given = lappend(given, PoolMakeEntry(POOL_LOGIN, lfirst(cell), GetConfigOptionByName(lfirst(cell), NULL, false)));

	is_new_client = parts[0][0] != PART_MARK;
	carried = is_new_client ? NIL : decode(parts);

	/* The carrier is exact.  Beyond it, a known client keeps the values that it was told, also if a default has changed. */
	foreach(cell, given)
	{
		const char *name = ((PoolEntry *) lfirst(cell))->name;

		if (!is_new_client && (!has_name(true_names, name) || PoolFindEntry(carried, POOL_LOGIN, name) != NULL ||
							   PoolFindEntry(carried, POOL_SESSION, name) != NULL))
			given = foreach_delete_current(given, cell);
	}
	MemoryContextSwitchTo(before);
	return true;
}

void
PoolApplyReplay(void)
{
	MemoryContext before = MemoryContextSwitchTo(replay_context);

	PoolRestoreColumns(carried);
	PoolApplySettings(carried, given);
	MemoryContextSwitchTo(before);
}
