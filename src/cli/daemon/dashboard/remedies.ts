/** Gives each warning of `status` and `explain` its remedy. Pure. */
import type { Warning } from '../../../http/dashboard/data.js';

/** For the warnings whose sentence names no remedy. A unit test keeps these patterns in step with them. */
const remedies: readonly (readonly [warning: RegExp, remedy: string])[] = [
  [/ cannot be reached from here: /, 'check that host, its PostgreSQL server and its worker'],
  [/ has no running worker$/, 'on that host, run systemctl start pgkeeper'],
  [
    / is writable, but /,
    'a promotion looks like this for a moment; if it lasts, keep clients away from that server and read the log of its worker',
  ],
  [
    / (last|has had no) contact with /,
    'bring the master back, or run pgkeeper explain to see what a failover waits for',
  ],
  [/^a different server answers /, 'bring the original server back, or remove the witness and add it again'],
  [/ has no vote yet$/, 'wait a moment; if it lasts, run pgkeeper check'],
  [/^the cluster is paused: /, 'when the work is done, run pgkeeper resume'],
  [/^the cluster is paused until /, "wait a moment; if it lasts, check that the master's worker runs"],
  [/ is in maintenance /, 'when the work is done, run pgkeeper maintenance NODE off'],
  [/ \(request \d+\)$/, 'wait until it ends; pgkeeper events shows its progress'],
  [/^commits on .* wait until /, 'bring back the standbys that do not stream'],
  [/^synchronous replication is degraded/, 'bring back a standby that synchronous_standby_names names'],
];

/** Other warnings end in their remedy. */
const ownRemedy = [
  /^(.* does not stream from .*): (see .*)$/s,
  /^(.*?)\. (If that lasts, .*)$/s,
  /^(.*?); (.+)$/s,
];

export function withRemedy(warning: string): Warning {
  const remedy = remedies.find(([pattern]) => pattern.test(warning))?.[1];
  if (remedy !== undefined) return { text: warning, remedy };
  const parts = ownRemedy.map((pattern) => pattern.exec(warning)).find((found) => found !== null);
  return { text: parts?.[1] ?? warning, remedy: parts?.[2] ?? 'run pgkeeper check' };
}
