/**
 * Checks that a guard runs beside this master. Works only on the master's host, for a user who can read the
 * data directory.
 */

import { howToSee, whyUnseen } from '../cluster/connection/unseen-server.js';
import { about, type Finding, faultAbout, problemOf } from '../cluster/diagnosis/finding.js';
import type { Registry } from '../core/model/types.js';
import { guardAnswers } from '../process/guard/guard-probe.js';
import { findServerProcess } from '../process/processes.js';

export interface GuardedServer {
  readonly name: string;
  readonly inRecovery: boolean;
}

/** `postmaster` is the pid of the checked server, or null if that is not on this host. */
export async function guardFindings(
  postmaster: number | null,
  own: GuardedServer,
  dataDirectory: string | null,
  registry: Registry,
): Promise<readonly Finding[]> {
  // A single voter needs no guard, because no other node can become master.
  const isGuarded = !own.inRecovery && registry.master === own.name && registry.voters.length > 1;
  if (process.platform !== 'linux' || !isGuarded || dataDirectory === null || postmaster === null) return [];
  if (findServerProcess(dataDirectory, postmaster) === null)
    return [problemOf('none', own.name, 'guard', whyUnseen, howToSee)];
  const found = await guardAnswers(dataDirectory);
  if (found === null) return [];
  return [
    found
      ? about('ok', own.name, 'guard', 'a guard runs beside this master')
      : faultAbout(
          own.name,
          'guard',
          'no guard runs beside this master: if its worker is killed or hangs, nothing stops the server',
          'the log of the worker says why it does not start',
        ),
  ];
}
