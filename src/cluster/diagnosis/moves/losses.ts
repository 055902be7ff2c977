/** What would not survive a change of master. Every command that moves the master names it beforehand. Pure. */

import { isDeepStrictEqual } from 'node:util';
import { isManagedSlot } from '../../../core/formats/slot-names.js';
import { ruleText } from '../../../settings/hba/rules.js';
import { masterOf } from '../../polls/cluster-poll.js';
import type { MoveFacts } from '../../polls/move-facts.js';
import type { EquippedNode } from '../../polls/node-equipment.js';
import type { Finding } from '../finding.js';
import { slotRisks } from '../subjects/logical-slots.js';
import { proxyFindings } from '../subjects/proxies.js';
import { formatFirstItems, type Loss, type LossKind, lossOf } from './loss.js';
import { commitLosses, unloggedLosses } from './lost-contents.js';
import { databaseFindings, databaseLosses } from './lost-databases.js';
import { equipmentLosses, namedCollationLosses } from './lost-equipment.js';
import { leftUserSlotFindings, userSlotLosses } from './lost-user-slots.js';

const lostSlot: LossKind = {
  code: 'lost-slot',
  topic: 'logical slots',
  outlook: 'final',
  handover: 'shuns',
  needsConsent: true,
  hasOwnCheck: true,
};
const awaitedSlot: LossKind = { ...lostSlot, outlook: 'passing', waitMs: 60_000 };
const lostClients: LossKind = {
  code: 'lost-clients',
  topic: 'pg_hba.conf',
  outlook: 'curable',
  handover: 'avoids',
  hasOwnCheck: true,
};
const lostProxy: LossKind = { ...lostClients, code: 'lost-proxy', topic: 'proxy' };

const endedBackup: LossKind = {
  code: 'ended-backup',
  topic: 'backup',
  outlook: 'curable',
  handover: 'ignores',
  hasOwnCheck: true,
};

/** A backup ends when its server stops or is promoted. */
function backupLosses({ name, backups = [] }: EquippedNode): readonly Loss[] {
  return backups.map(({ pid, application }) =>
    lossOf(endedBackup, name, {
      text: `a base backup of ${name} is running, and would fail (pid ${pid}, application ${JSON.stringify(application)})`,
      fix: 'wait for its end, or repeat it afterwards',
    }),
  );
}

/** What a switchover to `target` would lose. */
export function lossesOf(facts: MoveFacts, target: string | null): readonly Loss[] {
  const { cluster, contents = null } = facts;
  if (target === null || (target === cluster.registry.master && masterOf(cluster) !== null)) return [];
  const slots = slotRisks(facts.logical, target).map((risk) =>
    lossOf(risk.isPassing ? awaitedSlot : lostSlot, target, risk),
  );
  const [master, standby] = [equippedMaster(facts), equippedNode(facts, target)];
  return [
    ...databaseLosses(facts, target),
    ...clientLosses(facts, target),
    ...proxyFindings(cluster)
      .filter(({ node }) => node === target)
      .map(({ sentence, fix }) => lossOf(lostProxy, target, { text: sentence, fix: fix ?? '' })),
    ...slots,
    ...[master, standby].flatMap((node) => (node === null ? [] : backupLosses(node))),
    ...(master === null || standby === null ? [] : userSlotLosses(master, standby, cluster.registry)),
    ...(standby === null ? [] : equipmentLosses(master, standby, contents)),
    ...namedCollationLosses(facts, target),
    ...(contents === null ? [] : unloggedLosses(contents)),
  ];
}

/** What a failover to `target` would lose, besides the commits that the forecast tells of. */
export function failoverLosses(facts: MoveFacts, target: string | null): readonly Loss[] {
  const { cluster, contents = null } = facts;
  if (target === null) return [];
  // A last master that is promoted again has its own slots and commits.
  if (target === cluster.registry.master) return lossesOf(facts, target);
  return [
    ...lossesOf(facts, target),
    ...uncomparedSlots(facts, target),
    ...(contents === null ? [] : commitLosses(contents, cluster)),
  ];
}

/** For `check`: the losses at every standby, each once, and the slots that an earlier change has left behind. */
export function lossFindings(facts: MoveFacts): readonly Finding[] {
  const { registry } = facts.cluster;
  const master = equippedMaster(facts);
  const standbys = (facts.equipped ?? []).filter(({ name }) => name !== registry.master);
  const losses = standbys
    .flatMap(({ name }) => failoverLosses(facts, name))
    .filter((one) => !one.hasOwnCheck);
  return [
    ...databaseFindings(facts, masterOf(facts.cluster) === null ? null : registry.master),
    ...losses
      .filter((loss, i) => losses.findIndex((other) => isDeepStrictEqual(other, loss)) === i)
      .map((loss): Finding => ({ ...loss, shownBy: ['check'] })),
    ...(master === null ? [] : standbys.flatMap((one) => leftUserSlotFindings(master, one, registry))),
  ];
}

function equippedNode({ equipped }: MoveFacts, name: string | null): EquippedNode | null {
  return equipped?.find((node) => node.name === name) ?? null;
}

function equippedMaster(facts: MoveFacts): EquippedNode | null {
  return masterOf(facts.cluster) === null ? null : equippedNode(facts, facts.cluster.registry.master);
}

/** Without the master, its slots are unknown. This says which ones the target has, if there can be others. */
function uncomparedSlots(facts: MoveFacts, target: string): readonly Loss[] {
  const node = equippedNode(facts, target);
  if (node === null || masterOf(facts.cluster) !== null) return [];
  const doubts = [
    ['logical', node.isLogical, node.logicalSlots],
    ['physical', !node.isBounded || !node.managesSlots, node.userSlots.map(({ name }) => name)],
  ] as const;
  const fix = 'afterwards, create each missing slot again and resynchronize its consumer';
  const givenUp = (node.givenUp ?? [])
    .filter((name) => !isManagedSlot(name))
    .map((name) =>
      lossOf(lostSlot, target, {
        text: `the slot "${name}" would be lost, because ${target} has given up its copy for lack of space`,
        fix,
      }),
    );
  return doubts
    .filter(([, isDoubtful]) => isDoubtful)
    .map(([kind, , names]) =>
      lossOf(lostSlot, target, {
        text: `any ${kind} slot that users have made on the last master would be lost${names.length === 0 ? `, because ${target} has none` : `, except for ${formatFirstItems(names)}`}`,
        fix,
      }),
    )
    .concat(givenUp);
}

/** The master's client rules whose clients the target would refuse. */
function clientLosses({ cluster, lostRules }: MoveFacts, target: string): readonly Loss[] {
  const lost = (lostRules.get(target) ?? []).map((rule) => `"${ruleText(rule)}"`);
  if (lost.length === 0) return [];
  const text = `pg_hba.conf of ${target} would refuse clients that ${cluster.registry.master} admits by ${formatFirstItems(lost)}`;
  const fix = 'to give every node the same rules: pgkeeper hba --file FILE';
  return [lossOf(lostClients, target, { text, fix })];
}
