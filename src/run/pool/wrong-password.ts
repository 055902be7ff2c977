/**
 * Closes this pool to new clients while the master refuses the password in its file. The master's worker cannot do that,
 * because the console accepts only the same wrong password.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { keywordOf } from '../../core/formats/conninfo.js';
import { poolRole } from '../../postgres/upkeep/pool-login.js';
import { Closure } from '../../proxy/files/closure.js';
import { PoolProbe, type Verdict } from '../../proxy/files/pool-probe.js';

const everyMs = 2000;
const database = 'postgres';

const refusalIn = (verdict: Verdict): string | null =>
  verdict.kind === 'broken' && verdict.cause.includes(`password authentication failed for user "${poolRole}"`)
    ? verdict.cause
    : null;

/** `conninfo` is that of the console, without a password. Returns when `ended` is aborted. */
export async function closeWhilePasswordIsWrong(
  conninfo: string,
  password: () => string,
  ended: AbortSignal,
): Promise<void> {
  const probe = new PoolProbe(conninfo, {
    database: () => database,
    passwords: async () => [password()],
    isRefused: async () => false,
  });
  let closure: Closure | null = null;
  /** The master has accepted it, so the master's worker can look after this pool. */
  let accepted: string | null = null;

  const round = async (): Promise<void> => {
    if (password() === accepted && closure === null) return probe.end();
    const state = await probe.state();
    if (state.isPaused || (state.areLookupsPaused && closure === null)) return;
    if (closure !== null) {
      await closure.enforce(state);
      if ((await probe.testLogin()).kind !== 'works') return;
      await closure.forgetErrors();
      if (!(await closure.openIfRepaired())) return;
      closure = null;
      return console.error('pgkeeper: this pool takes new clients again');
    }
    // While the password changes, the lookups go on in their old sessions, and the pool must stay open.
    const lookup = await probe.testLookup();
    // Each test ends its session, but the first may get one that the pool has opened with its former password.
    const logsIn = async (): Promise<boolean> => (await probe.testLogin()).kind === 'works';
    if (lookup.kind === 'works' && (await logsIn()) && (await logsIn()))
      accepted = keywordOf(probe.login, 'password') ?? null;
    const cause = refusalIn(lookup);
    if (cause === null) return;
    closure = new Closure({ probe, cause, database, binDirectory: null, onFailure: () => undefined });
    console.error(
      `pgkeeper: closed this pool to new clients: ${cause}; give --password-file the same password as the nodes' --pool-password-file`,
    );
    await closure.enforce(state);
  };

  // The nodes report a console that does not answer.
  while (await delay(everyMs, true, { signal: ended }).catch(() => false))
    await round().catch(() => undefined);
  probe.end();
}
