/*-------------------------------------------------------------------------
 *
 * restore_command.c
 *	  Keeps a node from reading the WAL archive.
 *
 * An archive may hang, and may hold timelines that the cluster never had.  So
 * every restore_command gets a guard, which fails while the worker's file marks
 * this server as a node.  The configuration files keep the operator's value.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xact.h"
#include "access/xlog.h"
#include "utils/guc_tables.h"

#include "protections.h"
#include "settings.h"

#define COMMAND_SETTING "restore_command"

/* src/core/formats/restore-command.ts has the same texts. */
#define NO_ARCHIVE_FILE "pgsql_tmp/pgkeeper.no-archive"
#define ONLY_FOR_COPIES "test \"$PGKEEPER_EVENT\" = clone || exit 1;"
#define GUARD "test ! -e " NO_ARCHIVE_FILE " || test -e " RECOVERY_SIGNAL_FILE " -a ! -e " STANDBY_SIGNAL_FILE " || " ONLY_FOR_COPIES " "

#if PG_VERSION_NUM < 160000
#define guc_malloc(elevel, size) malloc(size)
#define guc_free(pointer) free(pointer)
#endif

static GucStringCheckHook prev_check_hook;
static char **command_in_force;

static bool
starts_with(const char *text, const char *prefix)
{
	return strncmp(text, prefix, strlen(prefix)) == 0;
}

static bool
add_guard(char **command, void **extra, GucSource source)
{
	size_t		size;
	char	   *guarded;

	if (prev_check_hook && !prev_check_hook(command, extra, source))
		return false;
	if (*command == NULL || **command == '\0' ||
		starts_with(*command, GUARD) || starts_with(*command, ONLY_FOR_COPIES))
		return true;

	size = sizeof(GUARD) + strlen(*command);
	guarded = guc_malloc(LOG, size);
	if (guarded == NULL)
		return false;
	snprintf(guarded, size, "%s%s", GUARD, *command);
	guc_free(*command);
	*command = guarded;
	return true;
}

/* Shows the guard only while it has an effect. */
static const char *
show_command(void)
{
	const char *command = *command_in_force ? *command_in_force : "";

	if (starts_with(command, GUARD) &&
		(access(NO_ARCHIVE_FILE, F_OK) != 0 ||
		 (access(RECOVERY_SIGNAL_FILE, F_OK) == 0 && access(STANDBY_SIGNAL_FILE, F_OK) != 0)))
		return command + strlen(GUARD);
	return command;
}

void
GateGuardRestoreCommand(void)
{
	struct config_generic *setting = GateFindSetting(COMMAND_SETTING);
	struct config_string *string = GateStringOf(setting);

	command_in_force = string->variable;
	prev_check_hook = string->check_hook;
	string->check_hook = add_guard;
	string->show_hook = show_command;

	/* The server has read its configuration before it loaded this module. */
	if (setting->source != PGC_S_DEFAULT)
		SetConfigOption(COMMAND_SETTING, *command_in_force, setting->scontext, setting->source);
}
