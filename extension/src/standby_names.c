/*-------------------------------------------------------------------------
 *
 * standby_names.c
 *	  Tells every process whether synchronous_standby_names is set.
 *
 * PostgreSQL's commits go by a flag that the checkpointer sets, and a
 * checkpointer can be minutes late.  It can also clear the flag for a value
 * that has been replaced since.  The postmaster reads a new value before any
 * other process.  So the gate goes by the postmaster's value, and a commit hold
 * that a new session shows is in force.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "utils/guc_tables.h"

#include "gate.h"

#define NAMES_SETTING "synchronous_standby_names"

static GucStringAssignHook prev_assign_hook;

static void
assign_standby_names(const char *names, void *extra)
{
	if (prev_assign_hook)
		prev_assign_hook(names, extra);
	GateAssignStandbyNames(names);
}

static struct config_string *
find_setting(void)
{
#if PG_VERSION_NUM >= 190000
	return &find_option(NAMES_SETTING, false, false, ERROR)->_string;
#elif PG_VERSION_NUM >= 160000
	return (struct config_string *) find_option(NAMES_SETTING, false, false, ERROR);
#else
	struct config_generic **settings = get_guc_variables();

	for (int i = 0; i < GetNumConfigOptions(); i++)
		if (strcmp(settings[i]->name, NAMES_SETTING) == 0)
			return (struct config_string *) settings[i];
	elog(ERROR, "the commit gate of pgkeeper could not find %s", NAMES_SETTING);
#endif
}

void
GateWatchStandbyNames(void)
{
	struct config_string *setting = find_setting();

	prev_assign_hook = setting->assign_hook;
	setting->assign_hook = assign_standby_names;
}
