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

#include "settings.h"

#if PG_VERSION_NUM < 160000
/* The order of guc.c's array. */
static int
compare_with_setting(const void *key, const void *element)
{
	const char *left = key;
	const char *right = (*(struct config_generic *const *) element)->name;

	while (*left != '\0' && pg_ascii_tolower(*left) == pg_ascii_tolower(*right))
		left++, right++;
	if (*left == '\0' || *right == '\0')
		return (*left != '\0') - (*right != '\0');
	return (char) pg_ascii_tolower(*left) - (char) pg_ascii_tolower(*right);
}
#endif

/* NULL if there is no such setting. */
struct config_generic *
GateLookUpSetting(const char *name)
{
#if PG_VERSION_NUM >= 160000
	return find_option(name, false, true, ERROR);
#else
	struct config_generic **found = bsearch(name, get_guc_variables(), GetNumConfigOptions(),
											sizeof(*found), compare_with_setting);

	return found ? *found : NULL;
#endif
}

struct config_generic *
GateFindSetting(const char *name)
{
	struct config_generic *setting = GateLookUpSetting(name);

	if (setting == NULL)
		elog(ERROR, "pg_keeper could not find the setting %s", name);
	return setting;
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

struct config_real *
GateRealOf(struct config_generic *setting)
{
#if PG_VERSION_NUM >= 190000
	return &setting->_real;
#else
	return (struct config_real *) setting;
#endif
}

bool
StandbyNamesAreUnset(void)
{
	return GateFindSetting(NAMES_SETTING)->source == PGC_S_DEFAULT;
}
