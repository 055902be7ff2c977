/*-------------------------------------------------------------------------
 *
 * gate.h
 *	  The commit gate in shared memory.
 *
 *-------------------------------------------------------------------------
 */
#ifndef PG_KEEPER_GATE_H
#define PG_KEEPER_GATE_H

#include "access/xlogdefs.h"
#include "port/atomics.h"
#include "storage/condition_variable.h"

#include "versions.h"

/* The setting through which the worker gives its orders. */
#define GATE_ORDER_NAME "pg_keeper.gate_order"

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

/* mark.c */
extern int	GateReadMark(void);
extern bool GateWriteMark(int wait_ms, int elevel);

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

#endif							/* PG_KEEPER_GATE_H */
