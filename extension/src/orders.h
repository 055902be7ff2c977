/*-------------------------------------------------------------------------
 *
 * orders.h
 *	  How the worker's orders reach the gate and the permit.
 *
 *-------------------------------------------------------------------------
 */
#ifndef PG_KEEPER_ORDERS_H
#define PG_KEEPER_ORDERS_H

#include "versions.h"

/* permit_order.c */
extern void PermitTakeOrder(const char *text, uint64 lease_until);

/* gate_order.c */
extern void GateTakeOrder(const char *order, const char *permit_order, bool keeps_sync);

#endif							/* PG_KEEPER_ORDERS_H */
