/** Steps of the plays in which a cluster is paused. */
import { withPause } from '../../model/planned-work.js';
import { one, type Without } from '../scenario.js';
import type { Stage } from '../stage.js';
import { mustServe } from './cluster.js';

/** pause() or resume() on n1, without a hint to its worker. */
export function writePause(stage: Stage, pause: 'on' | 'ending'): void {
  const row = stage.row('n1');
  stage.server('n1').writeRow(withPause({ ...row, version: row.version + 1 }, pause));
}

/** Until all know of it. */
export function paused(stage: Stage): void {
  writePause(stage, 'on');
  stage.host('n1').hint();
  stage.run(5000);
}

/** In a pause n1 is cut off from all but these, and goes on. */
export function pausedAndAlone(stage: Stage, ...withIt: readonly string[]): void {
  paused(stage);
  for (const name of ['n1', ...withIt]) stage.isolate(name);
  for (const name of withIt) stage.heal('n1', [name]);
  stage.run(40_000);
}

/** n1 was not fenced, and takes writes once it is reached again. */
export function servesAfterCut(stage: Stage): void {
  stage.expectNotDecided('server-retired', 'n1');
  stage.heal('n1');
  mustServe(stage, 60_000);
}

export const anySession: Without = {
  rule: 'with k_r = 0 a pause stands for the lease only in a session that has lasted since this node led under it',
  replacements: one('core/lease/pause.js', 'return hasLasted ||', 'return true ||'),
  shows: /^S[13]: /,
};

export const withoutEnd: Without = {
  rule: 'a pause stands for the lease of a server that takes no session for T only',
  replacements: [
    ...one('core/own-server/own-server.js', ' && !due(k, turn, role.since + failoverTimeMs(k.settings))', ''),
    ...one('core/guard-deadline.js', 'role.wasMaster && mustFence(k)', 'false'),
  ],
  shows: /^S[13]: /,
};

/** Both, for plays of an older rule that they would hide. */
export const anyPause: Without = {
  ...anySession,
  replacements: [...anySession.replacements, ...withoutEnd.replacements],
};
