/*-------------------------------------------------------------------------
 *
 * settings.h
 *	  Access to PostgreSQL's own settings.
 *
 *-------------------------------------------------------------------------
 */
#ifndef PG_KEEPER_SETTINGS_H
#define PG_KEEPER_SETTINGS_H

#include "utils/guc_tables.h"

#include "versions.h"

#define NAMES_SETTING "synchronous_standby_names"

/* settings.c */
extern struct config_generic *GateLookUpSetting(const char *name);
extern struct config_generic *GateFindSetting(const char *name);
extern struct config_string *GateStringOf(struct config_generic *setting);
extern struct config_real *GateRealOf(struct config_generic *setting);
extern bool StandbyNamesAreUnset(void);

#endif							/* PG_KEEPER_SETTINGS_H */
