/*-------------------------------------------------------------------------
 *
 * gate_order.c
 *	  Takes the worker's order, the value of pg_keeper.gate_order.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"

#include "gate.h"
#include "orders.h"

#define GATE_FOREVER PG_UINT64_MAX

/* Returns false if the text is not a number of at most "most". */
static bool
parse_number(const char *text, uint64 most, uint64 *number)
{
	if (text[strspn(text, "0123456789")] != '\0')
		return false;
	errno = 0;
	*number = strtoull(text, NULL, 10);
	return errno == 0 && *number <= most;
}

/*
 * An order is "RUN WAIT_MS UNTIL".  UNTIL is a time of the gate's clock, or
 * "forever".  A WAIT_MS of 0 disarms the gate.
 *
 * An order for another run is ignored.  Its worker has not yet noticed that
 * the server was down.
 */
void
GateTakeOrder(const char *order, const char *permit_order, bool keeps_sync)
{
	static bool warned = false;
	char		words[4][24];
	uint64		run;
	uint64		wait_ms;
	uint64		until = GATE_FOREVER;

	if (sscanf(order, "%23s %23s %23s %23s", words[0], words[1], words[2], words[3]) != 3 ||
		!parse_number(words[0], PG_UINT64_MAX, &run) ||
		!parse_number(words[1], PG_INT32_MAX, &wait_ms) ||
		(strcmp(words[2], "forever") != 0 &&
		 !parse_number(words[2], PG_INT64_MAX, &until)))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("invalid order for the commit gate: \"%s\"", order),
				 errhint("Only the pgkeeper worker sets %s. To switch the gate off, set pg_keeper.gate = off.",
						 GATE_ORDER_NAME)));
	if (run != gate_shared->run)
		return;

	/* A gate that opens must already know what its commits wait for. */
	pg_atomic_exchange_u32(&gate_shared->keeps_sync, keeps_sync);

	/* The time comes next, so that arming never closes a gate by mistake. */
	pg_atomic_write_u64(&gate_shared->open_until, until);
	pg_write_barrier();
	pg_atomic_write_u32(&gate_shared->wait_ms, wait_ms);
	ConditionVariableBroadcast(&gate_shared->changed);
	PermitTakeOrder(permit_order, until);

	/* A full disk must not close the gate, so a failure is only reported. */
	if (pg_atomic_read_u32(&gate_shared->marked_ms) == wait_ms)
		return;
	if (GateWriteMark(wait_ms, warned ? DEBUG1 : WARNING))
		pg_atomic_write_u32(&gate_shared->marked_ms, wait_ms);
	else
		warned = true;
}
