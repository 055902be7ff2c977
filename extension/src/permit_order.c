/*-------------------------------------------------------------------------
 *
 * permit_order.c
 *	  Parses the value of pg_keeper.gate_permit.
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

#include "permit.h"

static const char *
next_line(const char *text)
{
	const char *end = strchr(text, '\n');

	return end == NULL ? "" : end + 1;
}

/* Returns false if the text is no order.  The order points into the text. */
bool
PermitParseOrder(const char *text, PermitOrder *order)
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
