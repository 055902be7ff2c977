/*-------------------------------------------------------------------------
 *
 * gate.h
 *	  Declarations shared by the files of the pg_keeper module.
 *
 *-------------------------------------------------------------------------
 */
#ifndef PG_KEEPER_GATE_H
#define PG_KEEPER_GATE_H

#include "port/atomics.h"
#include "storage/condition_variable.h"

#include "versions.h"

/* The setting through which the worker gives its orders. */
#define GATE_ORDER_NAME "pg_keeper.gate_order"

#define NAMES_SETTING "synchronous_standby_names"

/* After a longer wait, a subscription's publisher may have ended the connection. */
#define GATE_QUICK_WAIT_MS 1000

/* What the configuration files say about synchronous_standby_names. */
typedef enum StandbyNames
{
	NAMES_UNSET,
	NAMES_EMPTY,
	NAMES_LISTED
} StandbyNames;

typedef struct GateState
{
	/* When shared memory was created.  An order must name this value. */
	uint64		run;
	/* The postmaster's value of pg_keeper.gate. */
	pg_atomic_uint32 is_enabled;
	/* The StandbyNames of the postmaster. */
	pg_atomic_uint32 standby_names;
	/* By the worker's last order, commits also wait for standbys with NAMES_UNSET. */
	pg_atomic_uint32 keeps_sync;
	/* The gate is open before this time. */
	pg_atomic_uint64 open_until;
	/* The longest wait of a commit; 0 if the gate is not armed. */
	pg_atomic_uint32 wait_ms;
	/* The wait_ms in the data directory. */
	pg_atomic_uint32 marked_ms;
	ConditionVariable changed;
} GateState;

/* gate.c */
extern bool gate_enabled;
extern GateState *gate_shared;

extern uint64 GateNow(void);
extern uint64 GateRun(void);
extern XLogRecPtr GateFlushPosition(void);
extern int	GateFailoverMs(void);
extern Size GateShmemSize(void);
extern void GateShmemInit(void);
extern void GateAssignEnabled(bool is_enabled, void *extra);
extern void GateAssignStandbyNames(const char *names, bool is_unset);
extern bool GateHasStandbyNames(void);
extern bool GateNeedsStandbys(void);
extern bool GateIsEnabled(void);
extern bool GateIsArmed(void);
extern bool GateHasLease(void);
extern const char *GateShowRun(void);
extern const char *GateShowClock(void);

/* gate_open.c */
extern bool GateIsOpen(bool needs_lease);
extern bool GateMayAcknowledge(XLogRecPtr lsn);
extern void GateSleep(long timeout_ms, uint32 wait_event);
extern bool GateWait(bool needs_lease);
extern void GateReportClosed(void);
extern const char *GateShowState(void);

/* gate_order.c */
extern void GateTakeOrder(const char *order, const char *permit_order, bool keeps_sync);

/* mark.c */
extern int	GateReadMark(void);
extern bool GateWriteMark(int wait_ms, int elevel);

/* commit.c */
extern bool GateIsPgkeeperSession(void);
extern bool GateAsk(bool needs_lease);
extern void GateBeforeIrreversible(void);
extern void GateBeforeMessage(void);
extern void GateBeginCommit(void);
extern void GateBeforeRecord(bool is_prepare, bool has_earlier_libraries);
extern void GateAfterStatement(void);
extern void GateEndCommit(void);
extern void GateAbortCommit(void);
extern void GateBeforeFinishPrepared(void);
extern void GateAfterFinishPrepared(void);

/* callbacks.c */
struct EState;

extern void GateRegisterCallback(void);
extern bool GateWritesForeignTable(struct EState *estate);
extern void GateLeadCallbacks(bool is_top_level, bool is_foreign);

/* cancel.c */
extern void GateDeferCancel(bool finishes_prepared);
extern void GateAllowCancel(bool has_failed);
extern void GateCheckDeferredCancel(void);

/* distinct_standbys.c */
extern Size StandbysShmemSize(void);
extern void StandbysShmemInit(void);
extern void StandbysAssignList(const char *names);
extern void GateWatchSenderNames(void);
extern bool StandbysHave(XLogRecPtr lsn, int mode);

/* irreversible.c */
extern bool GateIsIrreversibleStatement(Node *stmt);
extern void GateBeforeFunction(Oid function);

/* registry.c */
extern bool registry_gives_way;

extern void RegistryNoteStatement(Node *stmt);
extern void RegistryRefuseOtherWrites(void);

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
extern struct PlannedStmt *SecretPlanCopy(struct PlannedStmt *pstmt);
extern void SecretWatchTables(void);

/* settings.c */
extern struct config_generic *GateLookUpSetting(const char *name);
extern struct config_generic *GateFindSetting(const char *name);
extern struct config_string *GateStringOf(struct config_generic *setting);
extern struct config_real *GateRealOf(struct config_generic *setting);
extern bool StandbyNamesAreUnset(void);

/* standby_names.c */
extern void GateWatchStandbyNames(void);

/* standby_start.c */
extern void GateBeforeRecovery(void);

/* subscription.c */
extern void GateWatchSubscription(void);
extern void GateRestartSubscriptionOnError(void);

#endif							/* PG_KEEPER_GATE_H */
