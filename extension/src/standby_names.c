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
#include "permit.h"

#define NAMES_SETTING "synchronous_standby_names"

static GucStringAssignHook prev_assign_hook;

static void
assign_standby_names(const char *names, void *extra)
{
	if (prev_assign_hook)
		prev_assign_hook(names, extra);
	GateAssignStandbyNames(names);
	PermitAssignStandbyNames(names);
}

void
GateWatchStandbyNames(void)
{
	struct config_string *setting = GateStringOf(GateFindSetting(NAMES_SETTING));

	prev_assign_hook = setting->assign_hook;
	setting->assign_hook = assign_standby_names;
}
