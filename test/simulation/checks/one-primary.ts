/**
 * H1: No two nodes answer the role check /primary with 200 at the same time. Unlike the other checkers, this
 * one asks the workers. A node becomes primary only in a turn of its worker, so it runs after each.
 */
import type { Host } from '../model/host.js';
import type { Violation } from './checkers.js';

/** `host` has just taken a turn. */
export function twoPrimaries(host: Host, hosts: readonly Host[]): Violation | null {
  // The state names come first, because a view is too costly for every turn.
  if (!mayBePrimary(host)) return null;
  const rival = hosts.find((other) => other !== host && mayBePrimary(other) && isPrimary(other));
  if (rival === undefined || !isPrimary(host) || isExcused(host) || isExcused(rival)) return null;
  const what = `${host.name} and ${rival.name} both answer /primary with 200`;
  host.world.say('!!', `H1: ${what}`);
  return { rule: 'H1', at: host.world.now, what };
}

/** A stalled worker counts: it may wake at any moment and answer before its next turn. */
function mayBePrimary({ state, paused }: Host): boolean {
  return state.startsWith('master:') && !paused;
}

function isPrimary({ worker }: Host): boolean {
  return worker?.view().isPrimary === true;
}

/**
 * A documented limit (docs/http.md). A reset on a voter's side frees the vote while its holder still counts it.
 * With sync on, a successor does not wait for that lease to end, since the old master's commits wait anyway.
 */
function isExcused({ missesReset, worker }: Host): boolean {
  const view = worker?.view();
  // A master that is switching sync off keeps its synchronous_standby_names until a majority has that change.
  return missesReset && view !== undefined && (view.syncSet.wished > 0 || Boolean(view.server?.names));
}
