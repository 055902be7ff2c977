/*-------------------------------------------------------------------------
 *
 * settings.c
 *	  Finds PostgreSQL's own settings, to which the module adds hooks.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "utils/guc_tables.h"

#include "gate.h"

struct config_generic *
GateFindSetting(const char *name)
{
#if PG_VERSION_NUM >= 160000
	return find_option(name, false, false, ERROR);
#else
	struct config_generic **settings = get_guc_variables();

	for (int i = 0; i < GetNumConfigOptions(); i++)
		if (strcmp(settings[i]->name, name) == 0)
			return settings[i];
	elog(ERROR, "the commit gate of pgkeeper could not find %s", name);
#endif
}

struct config_string *
GateStringOf(struct config_generic *setting)
{
#if PG_VERSION_NUM >= 190000
	return &setting->_string;
#else
	return (struct config_string *) setting;
#endif
}
