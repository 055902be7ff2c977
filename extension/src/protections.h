/*-------------------------------------------------------------------------
 *
 * protections.h
 *	  Protections of a node that take no part in a commit.
 *
 *-------------------------------------------------------------------------
 */
#ifndef PG_KEEPER_PROTECTIONS_H
#define PG_KEEPER_PROTECTIONS_H

#include "versions.h"

/* proxy_logins.c */
extern void GateGuardProxyLogins(void);

/* restore_command.c */
extern void GateGuardRestoreCommand(void);

/* same_history.c */
extern Size HistoryShmemSize(void);
extern void HistoryShmemInit(void);
extern void GateWatchWalReceiver(void);

/* secret_settings.c */
extern void SecretDefineSettings(void);

/* secret_tables.c */
struct PlannedStmt;

extern struct PlannedStmt *SecretPlanCopy(struct PlannedStmt *pstmt);
extern void SecretWatchTables(void);

/* standby_start.c */
extern void GateBeforeRecovery(void);

#endif							/* PG_KEEPER_PROTECTIONS_H */
