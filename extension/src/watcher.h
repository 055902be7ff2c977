/*-------------------------------------------------------------------------
 *
 * watcher.h
 *	  The background worker that spends the permit, and its parts.
 *
 *-------------------------------------------------------------------------
 */
#ifndef PG_KEEPER_WATCHER_H
#define PG_KEEPER_WATCHER_H

#include "versions.h"

/* progress.c */
extern bool StandbysHaveAdvanced(void);

/* starvation.c */
extern void WorkerListen(void);
extern bool WorkerIsStarved(void);

/* spent.c */
extern void EndServerIfSpent(int failover_ms, int ran_ms);

/* watcher.c */
extern void WatcherOpenLibrary(void);
extern bool WatcherStart(void);

#endif							/* PG_KEEPER_WATCHER_H */
