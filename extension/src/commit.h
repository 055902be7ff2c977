/*-------------------------------------------------------------------------
 *
 * commit.h
 *	  The checks around each commit.
 *
 *-------------------------------------------------------------------------
 */
#ifndef PG_KEEPER_COMMIT_H
#define PG_KEEPER_COMMIT_H

#include "access/xlogdefs.h"
#include "nodes/nodes.h"

#include "versions.h"

/* After a longer wait, a subscription's publisher may have ended the connection. */
#define GATE_QUICK_WAIT_MS 1000

/* gate_open.c */
extern bool GateIsOpen(bool needs_lease);
extern bool GateMayAcknowledge(XLogRecPtr lsn);
extern void GateSleep(long timeout_ms, uint32 wait_event);
extern bool GateWait(bool needs_lease);
extern void GateReportClosed(void);
extern const char *GateShowState(void);

/* cancel.c */
extern void GateDeferCancel(bool finishes_prepared);
extern void GateAllowCancel(bool has_failed);
extern void GateCheckDeferredCancel(void);

/* registry.c */
extern bool registry_gives_way;

extern void RegistryNoteStatement(Node *stmt);
extern void RegistryRefuseOtherWrites(void);

/* subscription.c */
extern void GateWatchSubscription(void);
extern void GateRestartSubscriptionOnError(void);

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

/* irreversible.c */
extern bool GateIsIrreversibleStatement(Node *stmt);
extern void GateBeforeFunction(Oid function);

/* callbacks.c */
struct EState;

extern void GateRegisterCallback(void);
extern bool GateWritesForeignTable(struct EState *estate);
extern void GateLeadCallbacks(bool is_top_level, bool is_foreign);

#endif							/* PG_KEEPER_COMMIT_H */
