/*-------------------------------------------------------------------------
 *
 * secret_settings.c
 *	  Hides the worker's commands and connection strings from ordinary roles
 *	  and from the server's log.
 *
 * Every role may read a setting that no module has defined.  These can hold
 * the URL of a webhook, or a password.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlogdefs.h"
#include "utils/guc.h"

#include "protections.h"

/* A test compares this list with the worker's table of settings. */
static const char *const names[] = {
	"pg_keeper.after_command",
	"pg_keeper.async_command",
	"pg_keeper.backup_command",
	"pg_keeper.clone_command",
	"pg_keeper.conninfo",
	"pg_keeper.event_command",
	"pg_keeper.fencing_command",
	"pg_keeper.pgbouncer",
	"pg_keeper.role_command",
	"pg_keeper.start_command",
	"pg_keeper.stop_command",
};

/* Only the worker uses the values. */
static char *values[lengthof(names)];

static emit_log_hook_type prev_emit_log_hook;

/* The setting whose secret is in this message about a reload, or NULL. */
static const char *
secret_in(const char *message)
{
	for (int i = 0; i < lengthof(names); i++)
		if (strstr(message, names[i]) != NULL)
			return names[i];
	if (strstr(message, "primary_conninfo") != NULL && strstr(message, "password=") != NULL)
		return "primary_conninfo";
	return NULL;
}

/* At a reload, the postmaster logs each new value. */
static void
secret_emit_log(ErrorData *edata)
{
	if (edata->message_id != NULL && edata->message != NULL &&
		strcmp(edata->message_id, "parameter \"%s\" changed to \"%s\"") == 0)
	{
		const char *name = secret_in(edata->message);

		if (name != NULL)
		{
			pfree(edata->message);
			edata->message = psprintf("parameter \"%s\" changed", name);
		}
	}
	if (prev_emit_log_hook)
		prev_emit_log_hook(edata);
}

/*
 * They stay out of pg_settings, like the worker's other settings.  With
 * PGC_USERSET, the owner of a database could give the worker a command.
 */
void
SecretDefineSettings(void)
{
	for (int i = 0; i < lengthof(names); i++)
		DefineCustomStringVariable(names[i], "A setting of the pgkeeper worker that may hold a secret.",
								   NULL, &values[i], "", PGC_SUSET,
								   GUC_SUPERUSER_ONLY | GUC_NO_SHOW_ALL | GUC_NOT_IN_SAMPLE,
								   NULL, NULL, NULL);
	prev_emit_log_hook = emit_log_hook;
	emit_log_hook = secret_emit_log;
}
