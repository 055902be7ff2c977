/*-------------------------------------------------------------------------
 *
 * pool_columns.c
 *	  Remembers which columns a pooled client expects of its statements.
 *
 * Many drivers ask for a statement's columns once, and rely on PostgreSQL's
 * error if a migration changes them.  But PgBouncer prepares the statement anew
 * on each session, so the driver would put the values into the wrong columns.
 * So the carrier has a hash of the columns for each such statement.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "utils/memutils.h"

#include "pool.h"

/* The carrier has room for about as many. */
#define MAX_STATEMENTS 200

/* Stands for the columns once the client has got the error. */
#define OUTDATED 0

/* The low bits of any other value.  The second marks a driver that describes statements rather than portals. */
#define KNOWN 1
#define BY_STATEMENT 2

typedef struct Expectation
{
	uint32		statement;
	uint32		columns;
} Expectation;

/* Sorted, so that clients with the same statements have the same carrier. */
static Expectation expectations[MAX_STATEMENTS];
static int	count = 0;
static bool has_changed = false;

static Expectation *
find_or_add(uint32 statement, uint32 columns)
{
	int			i = 0;

	while (i < count && expectations[i].statement < statement)
		i++;
	if (i < count && expectations[i].statement == statement)
		return &expectations[i];
	if (count == MAX_STATEMENTS)
		return NULL;
	memmove(&expectations[i + 1], &expectations[i], (count++ - i) * sizeof(Expectation));
	expectations[i] = (Expectation) {statement, columns};
	has_changed = true;
	return &expectations[i];
}

/*
 * Call it before an execution, with hashes of the statement's text and of its
 * columns.  Returns false if the client expects other columns.
 */
bool
PoolExpectsColumns(uint32 statement, uint32 columns, PoolDescribed described)
{
	Expectation *expected;
	uint32		next;

	/* libpq asks at each execution.  Its clients need no entries, and so keep equal carriers. */
	if (described == POOL_PORTAL_DESCRIBED && count == 0)
		return true;
	columns = (columns & ~BY_STATEMENT) | KNOWN | (described == POOL_STATEMENT_DESCRIBED ? BY_STATEMENT : 0);
	expected = find_or_add(statement, columns);
	if (expected == NULL || (expected->columns | BY_STATEMENT) == (columns | BY_STATEMENT))
		return true;
	next = described == POOL_NOT_DESCRIBED ? OUTDATED : columns;
	has_changed |= expected->columns != next;
	expected->columns = next;
	return next != OUTDATED;
}

/*
 * Call it at the end of a Bind.  Returns true if the client expects other
 * columns, and is not known to ask for them after a Bind, or if the Bind fails
 * anyway.  The client then counts as told.
 */
bool
PoolFindsColumnsChanged(uint32 statement, uint32 columns, bool has_failed)
{
	for (int i = 0; i < count; i++)
		if (expectations[i].statement == statement && (has_failed || (expectations[i].columns & BY_STATEMENT) != 0))
			return !PoolExpectsColumns(statement, columns, POOL_NOT_DESCRIBED);
	return false;
}

/* Call it when the client asks for the columns of a statement, which we take for the ones that have just failed. */
void
PoolForgetOutdatedColumns(void)
{
	int			kept = 0;

	for (int i = 0; i < count; i++)
		if (expectations[i].columns != OUTDATED)
			expectations[kept++] = expectations[i];
	has_changed |= kept != count;
	count = kept;
}

bool
PoolColumnsHaveChanged(void)
{
	return has_changed;
}

/* The entries for the carrier. */
List *
PoolColumnEntries(void)
{
	List	   *entries = NIL;

	for (int i = 0; i < count; i++)
		entries = lappend(entries, PoolMakeEntry(POOL_COLUMNS, psprintf("%x", expectations[i].statement),
												 psprintf("%x", expectations[i].columns)));
	has_changed = false;
	return entries;
}

/* Takes the next client's expectations from the entries of its carrier. */
void
PoolRestoreColumns(List *entries)
{
	ListCell   *cell;

	count = 0;
	foreach(cell, entries)
	{
		PoolEntry  *entry = lfirst(cell);

		if (entry->kind == POOL_COLUMNS)
			find_or_add(strtoul(entry->name, NULL, 16), strtoul(entry->value, NULL, 16));
	}
}
