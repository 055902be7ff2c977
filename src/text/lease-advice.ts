/** What a command says when it refuses to act beside a master without its lease. functions/begin_change.sql says the same. */
import { howTo } from './platform-advice.js';

export function regainLeaseAdvice(): string {
  return `Start the master's worker (${howTo('start-worker')}). If it runs, it must reach a majority of the voters: see its log.`;
}

export const replaceMasterAdvice =
  "To replace the master without its worker, stop its server. The standbys' workers then elect another.";
