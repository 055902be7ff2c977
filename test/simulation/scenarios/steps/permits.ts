/** Clusters whose master has a permit (I37). */
import type { GateModel } from '../../model/gate.js';
import type { Setting } from '../setting.js';
import type { Stage } from '../stage.js';

export const failoverMs = 5000;
export const graceMs = 60_000;

/** What `init` and `join` install. */
export function installed(changes: Partial<Setting> = {}): Setting {
  const times = { keepaliveTimeMs: 1000, keepaliveCount: 5, leaseTtlMs: 3333, workerGraceMs: graceMs };
  const settings = { ...times, autoSync: true, ...changes.settings };
  return { nodes: 3, names: '', gate: 'local', ...changes, settings };
}

export const gateOf = (stage: Stage): GateModel => stage.server('n1').gate as GateModel;

/** n1 keeps its server and its epoch through `disturb`, and has its lease again afterwards. */
export function stays(stage: Stage, disturb: () => void): void {
  const server = stage.server('n1');
  const [{ incarnation }, { epoch }] = [server, stage.row('n1')];
  disturb();
  stage.run(3 * failoverMs);
  stage.expect('n1 keeps its server', server.incarnation === incarnation);
  stage.expect('n1 keeps its epoch', stage.row('n1').epoch === epoch);
  stage.expect('n1 has its lease', stage.isMaster('n1') && gateOf(stage).hasLease);
}

export function isKilled(stage: Stage, withinMs: number, notBeforeMs = 0): void {
  const server = stage.server('n1');
  const { incarnation } = server;
  stage.run(notBeforeMs);
  stage.expect('n1 keeps its server', server.incarnation === incarnation && server.writable);
  stage.run(withinMs - notBeforeMs);
  stage.expect(`n1 is killed within ${withinMs} ms`, server.incarnation !== incarnation);
}
