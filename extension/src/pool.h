/*-------------------------------------------------------------------------
 *
 * pool.h
 *	  Declarations shared by the files that keep a pool's clients apart.
 *
 *-------------------------------------------------------------------------
 */
#ifndef PG_KEEPER_POOL_H
#define PG_KEEPER_POOL_H

#include "access/xact.h"
#include "lib/stringinfo.h"
#include "nodes/pg_list.h"
#include "utils/guc_tables.h"

#include "versions.h"

/* How each of our hints ends. */
#define POOL_BYPASS "connect to the write port, by default 5000, which bypasses the pool."

/* How each of our messages ends, because many drivers show no hints. */
#define POOL_ADVICE "; use the write port, by default 5000"

/* Raises the error for state that another client would inherit.  "instead" begins the hint. */
#define PoolRefuse(instead, format, ...) \
	ereport(ERROR, errcode(ERRCODE_FEATURE_NOT_SUPPORTED), errmsg(format POOL_ADVICE, ##__VA_ARGS__), \
			errdetail("Clients of the pool share their server sessions between transactions."), \
			errhint("%s, or " POOL_BYPASS, instead))

/* The values are the letters that stand for them in the carrier. */
typedef enum PoolEntryKind
{
	POOL_LOGIN = 'l',			/* given at login, so RESET returns to it */
	POOL_SESSION = 's',			/* from SET or set_config */
	POOL_DEFINED = 'u',			/* a custom setting that exists, but is unset */
	POOL_COLUMNS = 'c',			/* what the client expects of a statement */
	POOL_TOKEN = 't'			/* makes the carrier differ from all others */
} PoolEntryKind;

/* A client's state is a List of these. */
typedef struct PoolEntry
{
	PoolEntryKind kind;
	const char *name;
	const char *value;
} PoolEntry;

/* Whether the client has asked for the columns of the statement that it now runs. */
typedef enum PoolDescribed
{
	POOL_NOT_DESCRIBED,
	POOL_STATEMENT_DESCRIBED,
	POOL_PORTAL_DESCRIBED
} PoolDescribed;

/* pool_variables.c */
extern List *PoolChangedVariables(void);
extern char *PoolCommittedValue(struct config_generic *variable);
extern void PoolRemovePlaceholders(List *variables);

/* pool_settings.c */
extern PoolEntry *PoolMakeEntry(PoolEntryKind kind, const char *name, const char *value);
extern PoolEntry *PoolFindEntry(List *entries, PoolEntryKind kind, const char *name);
extern void PoolKeepSettingsAsDefaults(void);
extern List *PoolCheckSettings(void);
extern void PoolRememberSettings(void);
extern List *PoolRememberedSettings(void);
extern void PoolResetSettings(void);
extern void PoolApplySettings(List *entries, List *login);
extern void PoolRestoreLoginSettings(void);

/* pool_columns.c */
extern bool PoolExpectsColumns(uint32 statement, uint32 columns, PoolDescribed described);
extern bool PoolFindsColumnsChanged(uint32 statement, uint32 columns, bool has_failed);
extern void PoolForgetOutdatedColumns(void);
extern bool PoolColumnsHaveChanged(void);
extern List *PoolColumnEntries(void);
extern void PoolRestoreColumns(List *entries);

/* pool_statements.c */
extern void PoolNoteParse(void);
extern void PoolNoteMessage(char type);
extern void PoolCheckBoundStatement(void);
extern bool PoolEndStatementCycle(void);
extern void PoolCheckInputSettings(void);
extern void PoolNotePrepare(const char *name);
extern bool PoolDeallocate(const char *name, bool is_top_level);
extern void PoolCheckPrepared(void);
extern void PoolDropPrepared(void);

/* pool_refusals.c */
extern void PoolCheckUtility(Node *stmt);
extern void PoolCheckFunction(Oid function);
extern void PoolCheckTemporaryObjects(void);
extern StringInfo PoolExplainError(const char *fields, bool has_reservation_expired);

/* pool_carrier.c */
extern const char *PoolTrackParameters(const char *mark);
extern void PoolReportWelcome(void);
extern bool PoolFitsCarrier(List *entries);
extern void PoolReportCarrier(List *entries, uint64 token);
extern bool PoolReadReplay(const char *text, bool is_unused_session);
extern void PoolApplyReplay(void);

/* pool_session.c */
extern void PoolDefineSettings(void);
extern void PoolBeforeCommit(void);

#endif							/* PG_KEEPER_POOL_H */
