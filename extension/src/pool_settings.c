/*-------------------------------------------------------------------------
 *
 * pool_settings.c
 *	  Collects the settings of a pooled session's client, and replaces them
 *	  with those of the next client.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "common/string.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/guc_tables.h"
#include "utils/memutils.h"
#include "utils/plancache.h"

#include "pool.h"
#include "settings.h"

/* The client's settings after its last transaction, in a context of their own. */
static List *remembered = NIL;
static MemoryContext remembered_context = NULL;

/* The settings that a replay has brought, until they are remembered. */
static List *applied = NIL;
static bool has_applied = false;

/* Names have no case, and equal settings must give an equal carrier. */
PoolEntry *
PoolMakeEntry(PoolEntryKind kind, const char *name, const char *value)
{
	PoolEntry  *entry = palloc(sizeof(PoolEntry));
	char	   *lower = pstrdup(name);

	for (char *c = lower; *c != '\0'; c++)
		*c = pg_ascii_tolower(*c);
	entry->kind = kind;
	entry->name = lower;
	entry->value = pstrdup(value);
	return entry;
}

PoolEntry *
PoolFindEntry(List *entries, PoolEntryKind kind, const char *name)
{
	ListCell   *cell;

	foreach(cell, entries)
	{
		PoolEntry  *entry = lfirst(cell);

		if (entry->kind == kind && pg_strcasecmp(entry->name, name) == 0)
			return entry;
	}
	return NULL;
}

static int
compare_entries(const ListCell *a, const ListCell *b)
{
	const PoolEntry *left = lfirst(a);
	const PoolEntry *right = lfirst(b);

	return left->kind != right->kind ? (int) left->kind - (int) right->kind : strcmp(left->name, right->name);
}

/* PostgreSQL sets these anew for each transaction, or derives them. */
static bool
is_transient(const char *name)
{
	static const char *const names[] = {"transaction_isolation", "transaction_read_only", "transaction_deferrable",
	"is_superuser", "session_authorization", "seed"};

	for (int i = 0; i < lengthof(names); i++)
		if (strcmp(name, names[i]) == 0)
			return true;
	return false;
}

/* False for a custom setting that the configuration or ALTER ROLE has defined. */
static bool
is_defined_by_client(const struct config_generic *variable)
{
	return (variable->flags & GUC_CUSTOM_PLACEHOLDER) != 0 && variable->reset_source == PGC_S_DEFAULT;
}

/* A client can forge its carrier, so that may hold only what the client's own SET could do. */
static bool
may_set(const struct config_generic *variable)
{
	if (variable->context != PGC_SUSET)
		return true;
#if PG_VERSION_NUM >= 150000
	return pg_parameter_aclcheck(variable->name, GetSessionUserId(), ACL_SET) == ACLCHECK_OK;
#else
	return superuser_arg(GetSessionUserId());
#endif
}

static void
reset_variable(const char *name)
{
	set_config_option(name, NULL, PGC_SUSET, PGC_S_SESSION, GUC_ACTION_SET, true, ERROR, false);
}

/* A placeholder keeps "context" and "role", and PostgreSQL checks them when its library loads. */
static void
set_variable(const char *name, const char *value, GucContext context, Oid role, GucSource source, GucAction action)
{
#if PG_VERSION_NUM >= 150000
	set_config_option_ext(name, value, context, source, role, action, true, ERROR, false);
#else
	set_config_option(name, value, context, source, action, true, ERROR, false);
#endif
}

/* Never with the rights of a SECURITY DEFINER function that may be running. */
static void
set_as_client(const char *name, const char *value, GucAction action)
{
	Oid			client = GetSessionUserId();

	set_variable(name, value, superuser_arg(client) ? PGC_SUSET : PGC_USERSET, client, PGC_S_SESSION, action);
}

/* The client's settings as they will be when the transaction has committed. */
static List *
collect_settings(List *variables)
{
	List	   *known = has_applied ? applied : remembered;
	List	   *entries = NIL;
	ListCell   *cell;

	foreach(cell, known)
	{
		PoolEntry  *entry = lfirst(cell);

		if (entry->kind == POOL_LOGIN)
			entries = lappend(entries, PoolMakeEntry(POOL_LOGIN, entry->name, entry->value));
	}
	foreach(cell, variables)
	{
		struct config_generic *variable = lfirst(cell);
		char	   *value = is_transient(variable->name) ? NULL : PoolCommittedValue(variable);

		if (value != NULL)
		{
			PoolEntry  *login = PoolFindEntry(known, POOL_LOGIN, variable->name);

			if (login == NULL || strcmp(login->value, value) != 0)
				entries = lappend(entries, PoolMakeEntry(POOL_SESSION, variable->name, value));
		}
		else if (is_defined_by_client(variable))
			entries = lappend(entries, PoolMakeEntry(POOL_DEFINED, variable->name, ""));
	}
	list_sort(entries, compare_entries);
	return entries;
}

/*
 * What a login trigger has set holds for every client of the session.  Any role
 * can mark its own session, so each value keeps the rights with which it was set.
 */
void
PoolKeepSettingsAsDefaults(void)
{
	List	   *variables = PoolChangedVariables();
	ListCell   *cell;

	foreach(cell, variables)
	{
		struct config_generic *variable = lfirst(cell);
		char	   *value = variable->stack != NULL || is_transient(variable->name) ? NULL : PoolCommittedValue(variable);
		Oid			role = InvalidOid;

		if (value == NULL)
			continue;
#if PG_VERSION_NUM >= 150000
		role = variable->srole;
#endif
		set_variable(variable->name, value, variable->scontext, role, PGC_S_OVERRIDE, GUC_ACTION_SET);
		reset_variable(variable->name);
	}
}

/* Call it before a commit.  It refuses settings that another session could not repeat, and returns the others. */
List *
PoolCheckSettings(void)
{
	List	   *variables;
	ListCell   *cell;

	PoolRestoreLoginSettings();
	if (GetSessionUserId() != GetAuthenticatedUserId())
		PoolRefuse("Use SET ROLE",
				   "SET SESSION AUTHORIZATION is not allowed through the pool");
	variables = PoolChangedVariables();
	foreach(cell, variables)
	{
		struct config_generic *variable = lfirst(cell);

		if (variable->stack == NULL || is_transient(variable->name) || PoolCommittedValue(variable) == NULL)
			continue;

		/* PostgreSQL rejects a change once any client of a session has used a temporary table. */
		if (strcmp(variable->name, "temp_buffers") == 0)
			PoolRefuse("Use ALTER ROLE ... SET", "the pool cannot keep the setting \"temp_buffers\"");
		if (!may_set(variable))
			PoolRefuse("Use SET LOCAL",
					   "the pool cannot keep the setting \"%s\", because the role that logged in may not set it", variable->name);
	}
	return collect_settings(variables);
}

/* True if the entry can change what a statement means, or how it is planned. */
static bool
affects_plans(const PoolEntry *entry)
{
	return entry->kind != POOL_DEFINED && strcmp(entry->name, "application_name") != 0 &&
		strcmp(entry->name, "client_min_messages") != 0 &&
		(strchr(entry->name, '.') != NULL || !pg_str_endswith(entry->name, "_timeout"));
}

static bool
has_plan_settings_of(List *entries, List *others)
{
	ListCell   *cell;

	foreach(cell, others)
	{
		PoolEntry  *other = lfirst(cell);
		PoolEntry  *entry = PoolFindEntry(entries, other->kind, other->name);

		if (affects_plans(other) && (entry == NULL || strcmp(entry->value, other->value) != 0))
			return false;
	}
	return true;
}

/* Removes the custom settings that only earlier clients have defined, and returns the other variables. */
static List *
forget_placeholders(List *variables)
{
	List	   *foreign = NIL;
	ListCell   *cell;

	foreach(cell, variables)
	{
		struct config_generic *variable = lfirst(cell);

		if (is_defined_by_client(variable) && variable->source == PGC_S_DEFAULT && variable->stack == NULL &&
			PoolFindEntry(applied, POOL_DEFINED, variable->name) == NULL)
		{
			foreign = lappend(foreign, variable);
			variables = foreach_delete_current(variables, cell);
		}
	}
	PoolRemovePlaceholders(foreign);
	return variables;
}

/* Call it between transactions. */
void
PoolRememberSettings(void)
{
	List	   *variables = PoolChangedVariables();
	MemoryContext context = AllocSetContextCreate(TopMemoryContext, "pg_keeper pooled settings", ALLOCSET_SMALL_SIZES);
	MemoryContext before;
	List	   *entries;

	if (has_applied)
		variables = forget_placeholders(variables);
	before = MemoryContextSwitchTo(context);
	entries = collect_settings(variables);
	MemoryContextSwitchTo(before);

	/* A plan can hold a setting's value, for example through a function that is wrongly marked IMMUTABLE. */
	if (!has_plan_settings_of(entries, remembered) || !has_plan_settings_of(remembered, entries))
		ResetPlanCache();

	if (remembered_context != NULL)
		MemoryContextDelete(remembered_context);
	remembered = entries;
	remembered_context = context;
	has_applied = false;
}

List *
PoolRememberedSettings(void)
{
	return remembered;
}

void
PoolResetSettings(void)
{
	ListCell   *cell;

	foreach(cell, remembered)
	{
		PoolEntry  *entry = lfirst(cell);

		if (entry->kind != POOL_DEFINED)
			reset_variable(entry->name);
	}
}

/*
 * Call it after PoolResetSettings.  "entries" come from a carrier, and "login"
 * has further settings that count as given at login.  Both must stay allocated
 * until PoolRememberSettings.
 */
void
PoolApplySettings(List *entries, List *login)
{
	ListCell   *cell;

	applied = entries;
	has_applied = true;
	foreach(cell, entries)
	{
		PoolEntry  *entry = lfirst(cell);

		/* This only creates the placeholder.  It fails without harm if a library has reserved the prefix. */
		if (entry->kind == POOL_DEFINED && GateLookUpSetting(entry->name) == NULL)
			set_config_option(entry->name, NULL, PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SET, false, DEBUG5, false);
		else if (entry->kind == POOL_LOGIN || entry->kind == POOL_SESSION)
			set_as_client(entry->name, entry->value, GUC_ACTION_SET);
	}
	foreach(cell, login)
	{
		PoolEntry  *entry = lfirst(cell);
		struct config_generic *variable;
		char	   *before;

		variable = GateLookUpSetting(entry->name);
		before = variable != NULL && (variable->flags & GUC_REPORT) ? GetConfigOptionByName(entry->name, NULL, false) : NULL;
		if (before != NULL && strcmp(before, entry->value) == 0)
			continue;
		set_as_client(entry->name, entry->value, GUC_ACTION_SET);

		/* Drivers spell the default in many ways, such as utf-8. */
		if (before != NULL && strcmp(before, GetConfigOptionByName(entry->name, NULL, false)) == 0)
			reset_variable(entry->name);
		else if (!is_transient(entry->name))
			applied = lappend(applied, PoolMakeEntry(POOL_LOGIN, entry->name,
													 PoolCommittedValue(GateFindSetting(entry->name))));
	}
}

/* To PostgreSQL, the client's login settings are SETs.  So a RESET has dropped them, and this brings them back. */
void
PoolRestoreLoginSettings(void)
{
	ListCell   *cell;

	foreach(cell, remembered)
	{
		PoolEntry  *entry = lfirst(cell);
		struct config_generic *variable = entry->kind == POOL_LOGIN ? GateLookUpSetting(entry->name) : NULL;
		GucStackState state;

		if (variable == NULL || variable->source == PGC_S_SESSION)
			continue;
		state = variable->stack != NULL ? variable->stack->state : GUC_SET;
		if (state != GUC_SAVE)
			set_as_client(entry->name, entry->value, state == GUC_SET ? GUC_ACTION_SET : GUC_ACTION_LOCAL);
	}
}
