/** A failover that waits because the master may still be booting (core/detection/suspicion.ts). Pure. */
import { isInMaintenance, priorityOf } from '../../../core/model/plan.js';
import { answeringNodes, type ClusterPoll, masterOf, settingsOfNode } from '../../polls/cluster-poll.js';
import { condition, type Finding, findingOf } from '../finding.js';

const booting = condition('startup-grace', 'warning', 'failover', 'none', ['status', 'check', 'explain']);

/** `next` is the node that would be promoted. */
export function startupGraceFindings(cluster: ClusterPoll, next: string): readonly Finding[] {
  const { registry } = cluster;
  const candidates = answeringNodes(cluster).filter(
    ({ voter: { name }, poll }) =>
      priorityOf(registry, name, poll.observation.priority) > 0 && !isInMaintenance(registry, name),
  );
  const poll = candidates.find(({ voter }) => voter.name === next)?.poll;
  const settings = poll === undefined ? null : settingsOfNode(poll, next).settings;
  if (settings === null || masterOf(cluster) !== null || next === registry.master) return [];
  const upMs = Math.max(...candidates.map((node) => node.poll.observation.birthAgeMs));
  if (upMs >= settings.startupGraceMs) return [];
  const leftMs = settings.startupGraceMs - upMs + settings.keepaliveTimeMs * settings.keepaliveCount;
  const text = `the standbys have just started, so they may wait about ${Math.ceil(leftMs / 1000)} s more for ${registry.master} to boot (startup_grace, then T)`;
  return [
    findingOf(booting, null, text, `if it will not come back, pgkeeper failover ${next} ends the wait`),
  ];
}
