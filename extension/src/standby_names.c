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
#include "settings.h"
#include "standbys.h"

static GucStringCheckHook prev_check_hook;
static GucStringAssignHook prev_assign_hook;

/* Only the check hook learns the source of the value that is assigned next. */
static GucSource checked_source;

static bool
check_standby_names(char **names, void **extra, GucSource source)
{
	checked_source = source;
	return prev_check_hook == NULL || prev_check_hook(names, extra, source);
}

static void
assign_standby_names(const char *names, void *extra)
{
	if (prev_assign_hook)
		prev_assign_hook(names, extra);
	GateAssignStandbyNames(names, checked_source == PGC_S_DEFAULT);
	PermitAssignStandbyNames(names);
	StandbysAssignList(names);
}

void
GateWatchStandbyNames(void)
{
	struct config_string *setting = GateStringOf(GateFindSetting(NAMES_SETTING));

	prev_check_hook = setting->check_hook;
	setting->check_hook = check_standby_names;
	prev_assign_hook = setting->assign_hook;
	setting->assign_hook = assign_standby_names;
}
