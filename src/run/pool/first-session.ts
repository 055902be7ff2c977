/** Finds out when a new pool can serve. Until then, a rolling update must keep the pools that it would replace. */
import { poolSafety } from '../../cluster/polls/pool-safety.js';
import { poolAuthDatabase } from '../../postgres/upkeep/pool-login.js';
import { readModuleVersion, servesPools, throughPool } from '../../postgres/upkeep/pool-module.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { lacksPoolModule } from '../../text/pool-module-advice.js';

/** Null if the pool serves. */
async function whyNotServing(login: string): Promise<string | null> {
  // The sessions for the lookup of passwords work on any server.
  if (!servesPools(await throughPool(login, poolAuthDatabase, readModuleVersion)))
    return `the master ${lacksPoolModule}. Give the nodes the image of this release; this pool then serves by itself`;
  const safety = await poolSafety(login, 'postgres');
  if (safety.kind === 'safe') return null;
  return 'why' in safety ? safety.why : 'its console does not answer';
}

/** Returns a test that logs each new cause. Once it has passed, it passes for good. `login` gives the console's conninfo. */
export function servingTest(login: () => string): () => Promise<boolean> {
  let told: string | null = '';
  return async () => {
    if (told === null) return true;
    const why = await whyNotServing(login()).catch(maskedMessageOf);
    if (why !== told)
      console.error(`pgkeeper: ${why === null ? 'this pool is ready' : `this pool is not ready: ${why}`}`);
    told = why;
    return why === null;
  };
}
