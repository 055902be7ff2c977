/*-------------------------------------------------------------------------
 *
 * pool_variables.c
 *	  Reads and prunes PostgreSQL's own table of settings.
 *
 * PostgreSQL has no interface for what a pooled session needs here, so all
 * that depends on the layout of that table is in this file.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "nodes/memnodes.h"
#include "utils/guc_tables.h"
#include "utils/hsearch.h"
#include "utils/memutils.h"

#include "pool.h"

#if PG_VERSION_NUM >= 190000
#define TYPED(type, variable) (&(variable)->_##type)
#else
#define TYPED(type, variable) ((struct config_##type *) (variable))
#endif

static inline bool
may_be_changed(const struct config_generic *variable)
{
	return variable->source == PGC_S_SESSION || variable->stack != NULL ||
		(variable->flags & GUC_CUSTOM_PLACEHOLDER) != 0;
}

#if PG_VERSION_NUM >= 160000

#define TABLE_NAME "GUC hash table"

/* As in guc.c. */
typedef struct TableEntry
{
	const char *name;
	struct config_generic *variable;
} TableEntry;

static const char *
find_table_name(MemoryContext parent)
{
	for (MemoryContext child = parent->firstchild; child != NULL; child = child->nextchild)
		if (child->ident != NULL && strcmp(child->ident, TABLE_NAME) == 0)
			return child->ident;
	elog(ERROR, "pg_keeper could not find the table of settings");
}

/*
 * guc.c keeps the table private.  But a hash table stores its name at a fixed
 * distance from its header, and its memory context points to that name.  A
 * table of our own shows the distance.
 */
static HTAB *
settings_table(void)
{
	static HTAB *table = NULL;

	if (table == NULL)
	{
		HASHCTL		options = {.keysize = sizeof(char *),.entrysize = sizeof(TableEntry)};
		HTAB	   *model;
		void	   *chunk = guc_malloc(ERROR, 1);

		options.hcxt = AllocSetContextCreate(CurrentMemoryContext, "pg_keeper model", ALLOCSET_SMALL_SIZES);
		model = hash_create(TABLE_NAME, 1, &options, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
		table = (HTAB *) (find_table_name(GetMemoryChunkContext(chunk)) -
						  (find_table_name(options.hcxt) - (char *) model));
		MemoryContextDelete(options.hcxt);
		guc_free(chunk);
	}
	return table;
}

/* The variables that the session may have set or defined. */
List *
PoolChangedVariables(void)
{
	List	   *found = NIL;
	HASH_SEQ_STATUS scan;
	TableEntry *entry;

	hash_seq_init(&scan, settings_table());
	while ((entry = hash_seq_search(&scan)) != NULL)
		if (may_be_changed(entry->variable))
			found = lappend(found, entry->variable);
	return found;
}

/*
 * Makes custom settings unknown again, so that current_setting gives NULL or an
 * error for them.  They must be unset, and no transaction may be open.
 */
void
PoolRemovePlaceholders(List *variables)
{
	ListCell   *cell;

	foreach(cell, variables)
	{
		struct config_generic *variable = lfirst(cell);

		hash_search(settings_table(), &variable->name, HASH_REMOVE, NULL);
		guc_free(unconstify(char *, variable->name));
		guc_free(variable);
	}
}

#else

List *
PoolChangedVariables(void)
{
	struct config_generic **all = get_guc_variables();
	int			count = GetNumConfigOptions();
	List	   *found = NIL;

	for (int i = 0; i < count; i++)
		if (may_be_changed(all[i]))
			found = lappend(found, all[i]);
	return found;
}

static void
free_placeholder(struct config_generic *variable)
{
	free(unconstify(char *, variable->name));
	free(variable);
}

/*
 * Here the table is a sorted array, whose length guc.c keeps private.  So start
 * anew with the built-in variables, let dummies bring the array to the right
 * length, and then put the wanted variables into it.
 */
void
PoolRemovePlaceholders(List *variables)
{
	struct config_generic **all = get_guc_variables();
	struct config_generic **wanted;
	int			count = 0;
	ListCell   *cell;

	if (variables == NIL)
		return;
	wanted = palloc(GetNumConfigOptions() * sizeof(*wanted));
	for (int i = 0; i < GetNumConfigOptions(); i++)
		if (!list_member_ptr(variables, all[i]))
			wanted[count++] = all[i];

	build_guc_variables();
	while (GetNumConfigOptions() < count)
		set_config_option(psprintf("zz.n%08d", GetNumConfigOptions()), NULL, PGC_USERSET,
						  PGC_S_SESSION, GUC_ACTION_SET, false, FATAL, false);
	all = get_guc_variables();
	for (int i = 0; i < count; i++)
	{
		if (all[i]->flags & GUC_CUSTOM_PLACEHOLDER)
			free_placeholder(all[i]);
		all[i] = wanted[i];
	}
	foreach(cell, variables)
		free_placeholder(lfirst(cell));
}

#endif

/*
 * The session's own value of the variable once the transaction has committed,
 * or NULL if it then has its default.  No subtransaction may be open.
 */
char *
PoolCommittedValue(struct config_generic *variable)
{
	const GucStack *stack = variable->stack;
	const union config_var_val *saved = NULL;
	GucSource	source = variable->source;
	const char *text;

	if (stack != NULL && stack->state == GUC_SET_LOCAL)
	{
		saved = &stack->masked.val;
		source = PGC_S_SESSION;
	}
	else if (stack != NULL && stack->state != GUC_SET)
	{
		saved = &stack->prior.val;
		source = stack->source;
	}
	if (source != PGC_S_SESSION)
		return NULL;

	switch (variable->vartype)
	{
		case PGC_BOOL:
			return pstrdup((saved ? saved->boolval : *TYPED(bool, variable)->variable) ? "on" : "off");
		case PGC_INT:
			return psprintf("%d", saved ? saved->intval : *TYPED(int, variable)->variable);
		case PGC_REAL:
			return psprintf("%.17g", saved ? saved->realval : *TYPED(real, variable)->variable);
		case PGC_ENUM:
			return pstrdup(config_enum_lookup_by_value((void *) variable,
													   saved ? saved->enumval : *TYPED(enum, variable)->variable));
		case PGC_STRING:
			break;
	}
	text = saved ? saved->stringval : *TYPED(string, variable)->variable;
	return pstrdup(text ? text : "");
}
