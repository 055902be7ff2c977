/*-------------------------------------------------------------------------
 *
 * versions.h
 *	  The major versions of PostgreSQL for which the commit gate compiles.
 *
 * The gate relies on internals that can change without a compiler's error.
 * It would then load, and protect nothing.  So a major version is added here
 * only after the gate's tests have passed on it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef PG_KEEPER_VERSIONS_H
#define PG_KEEPER_VERSIONS_H

#include "pg_config.h"

#if PG_VERSION_NUM < 140000 || PG_VERSION_NUM >= 200000
#error "the commit gate of this release of pgkeeper supports only PostgreSQL 14 to 19"
#endif

#endif							/* PG_KEEPER_VERSIONS_H */
