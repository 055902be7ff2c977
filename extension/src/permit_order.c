/*-------------------------------------------------------------------------
 *
 * permit_order.c
 *	  Takes the permit of an order, the value of pg_keeper.gate_permit.
 *
 * The value has these lines.  The first one alone keeps the present terms.
 *
 * RENEWED_AT PROBES
 * HOLD_MS GRACE_MS NEEDED NEEDED_FOR_ELECTION SENDER_COUNT
 * PID ADDRESS NAME, for each sender; ADDRESS may be "local"
 * the value of synchronous_standby_names
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"

#include "gate.h"
#include "orders.h"
#include "permit.h"
#include "watcher.h"

typedef struct PermitOrder
{
	int64		renewed_at;
	bool		probes;
	/* The permitted synchronous_standby_names; NULL if the last terms stay. */
	const char *names;
	PermitTerms terms;
} PermitOrder;

static const char *
next_line(const char *text)
{
	const char *end = strchr(text, '\n');

	return end == NULL ? "" : end + 1;
}

/* Returns false if the text is no order.  The order points into the text. */
static bool
parse_order(const char *text, PermitOrder *order)
{
	PermitTerms *terms = &order->terms;
	long long	renewed_at;
	int			probes;

	memset(order, 0, sizeof(PermitOrder));
	if (sscanf(text, "%18lld %1d", &renewed_at, &probes) != 2)
		return false;
	order->renewed_at = renewed_at;
	order->probes = probes != 0;
	text = next_line(text);
	if (text[0] == '\0')
		return true;

	if (sscanf(text, "%9d %9d %9d %9d %9d", &terms->hold_ms, &terms->grace_ms,
			   &terms->needed, &terms->needed_for_election, &terms->sender_count) != 5 ||
		terms->hold_ms < 1 || terms->grace_ms < 1 || terms->needed < 1 ||
		terms->sender_count < terms->needed || terms->sender_count > PERMIT_MAX_SENDERS)
		return false;
	for (int i = 0; i < terms->sender_count; i++)
	{
		PermittedSender *sender = &terms->senders[i];

		text = next_line(text);
		if (sscanf(text, "%9d %63s%*c%63[^\n]", &sender->pid, sender->address, sender->name) != 3 ||
			sender->pid < 1)
			return false;
	}
	order->names = next_line(text);
	return order->names[0] != '\0';
}

/* An order that arrives after its lease, or for other names, gives nothing. */
static void
take_terms(const PermitOrder *order)
{
	uint32		version = pg_atomic_read_u32(&permit->names_version);

	pg_read_barrier();
	if (!GateIsArmed() || !GateHasLease() || RecoveryInProgress() ||
		pg_atomic_read_u32(&permit->names_hash) != PermitHashNames(order->names))
		return;
	if (!permit->has_watcher)
		permit->has_watcher = WatcherStart();
	permit->terms = order->terms;
	pg_atomic_exchange_u32(&permit->permitted_version, version);
	pg_atomic_exchange_u32(&permit->status,
						   permit->has_watcher ? PERMIT_GIVEN : PERMIT_NO_WATCHER);
}

/*
 * Any text but a valid order withdraws the permit.  A worker that gives no
 * permit leaves the text empty.
 */
void
PermitTakeOrder(const char *text, uint64 lease_until)
{
	PermitOrder order;
	uint64		ended_at = GateNow();

	LWLockAcquire(permit->lock, LW_EXCLUSIVE);
	ended_at = Min(ended_at, pg_atomic_read_u64(&permit->leased_until));
	pg_atomic_write_u64(&permit->leased_until, Max(lease_until, ended_at));
	if (parse_order(text, &order))
	{
		permit->renewed_at = Max(permit->renewed_at, order.renewed_at);
		permit->probes = order.probes;
		if (order.names != NULL)
			take_terms(&order);
	}
	else
		pg_atomic_write_u32(&permit->status, PERMIT_NONE);
	LWLockRelease(permit->lock);
}
