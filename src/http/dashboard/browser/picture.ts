/** The cluster as a tree: the master at its root, and each standby on a line from the node it streams from. */
import type { Cluster, Member } from '../data.js';
import { type Content, h, type View } from './dom.js';
import { bytesText } from './format.js';
import { icon, panel } from './parts.js';

export function picture(cluster: Cluster): View {
  const { members } = cluster;
  const master = members.find(({ name }) => name === cluster.master);
  const witnesses = members.filter(({ role }) => role === 'witness');
  const standbys = members.filter((member) => member !== master && member.role !== 'witness');
  const parentOf = (member: Member) => cascadeRoot(member, standbys);
  const isTall = standbys.length > 4 || standbys.some((member) => parentOf(member) !== null);
  const branches = (parent: Member | null): Content => {
    const children = standbys.filter((member) => parentOf(member) === parent);
    return (
      children.length > 0 &&
      h(
        'ul.branches',
        {},
        children.map((member) =>
          h(
            `li.branch.${formatLine(member)}`,
            { key: member.name },
            h('div.link', {}, edge(member, parent?.name ?? cluster.master), card(member, cluster)),
            branches(member),
          ),
        ),
      )
    );
  };
  return panel(
    'cluster',
    'Cluster',
    h('span.note', {}, `epoch ${cluster.epoch}`),
    h(
      isTall ? 'div.tree.tall' : 'div.tree',
      {},
      master !== undefined && h('div.root', {}, card(master, cluster)),
      branches(null),
    ),
    witnesses.length > 0 &&
      h(
        'div.witnesses',
        {},
        witnesses.map((witness) => card(witness, cluster)),
      ),
    h('p.note', {}, cluster.sync),
  );
}

/**
 * The first standby of the cascade that leads to `member`. The whole cascade is drawn one level below it,
 * because a deeper level would be too narrow. Null if there is none, or if standbys stream in a circle.
 */
function cascadeRoot(member: Member, standbys: readonly Member[]): Member | null {
  const upstreamOf = ({ upstream }: Member) => standbys.find(({ name }) => name === upstream) ?? null;
  let ancestor = upstreamOf(member);
  for (let depth = 0; ancestor !== null && depth < standbys.length; depth++) {
    if (upstreamOf(ancestor) === null) return ancestor;
    ancestor = upstreamOf(ancestor);
  }
  return null;
}

function formatLine({ upstream, syncState }: Member): 'sync' | 'async' | 'broken' {
  if (upstream === null) return 'broken';
  return syncState === 'sync' || syncState === 'quorum' ? 'sync' : 'async';
}

const syncLabels: Readonly<Record<string, string>> = { quorum: 'sync (quorum)', potential: 'potential sync' };

function edge(member: Member, parent: string | null): View {
  const { upstream, syncState, lagBytes, isReachable, isSenderSilent } = member;
  if (upstream === null)
    return h(
      'div.edge',
      {},
      h('span.mode', {}, isReachable && !isSenderSilent ? 'not streaming' : 'no stream seen'),
    );
  // The label has room for the mode or for the sender, not for both.
  const isPlain = syncState === null;
  const mode = isPlain ? 'streaming' : (syncLabels[syncState] ?? syncState);
  return h(
    'div.edge',
    {},
    h(
      'span.mode',
      {},
      h(isPlain && upstream !== parent ? 'span.unseen' : 'span', {}, mode),
      h(upstream === parent ? 'span.unseen' : 'span', {}, ` from ${upstream}`),
    ),
    h('span.lag', {}, `lag ${bytesText(lagBytes)}`),
  );
}

function card(member: Member, cluster: Cluster): View {
  const { name, role, level, state, address, timeline, lsn, voteFor, isReachable } = member;
  const isMaster = name === cluster.master;
  const isActing = isMaster && cluster.takeover.isMasterAlive;
  const tag = isMaster ? (isActing ? 'master' : 'last master') : otherTag(member);
  const holder = voteFor === cluster.master && cluster.takeover.isMasterAlive ? 'the master' : voteFor;
  const vote =
    isReachable &&
    role !== 'replica' &&
    (voteFor === null ? 'vote not held' : `votes for ${isMaster && voteFor === name ? 'itself' : holder}`);
  return h(
    `div.card.${level}${isActing ? '.acting' : ''}`,
    { key: name, role: 'group', 'aria-label': `${name}, ${tag}` },
    h(
      'div.card-head',
      {},
      icon(level),
      h(name.length > 16 ? 'strong.long' : 'strong', {}, name),
      h('span.tag', {}, tag),
      name === cluster.takeover.next && h('span.next', {}, 'next master'),
    ),
    facts('state', [state !== role && state, vote]),
    facts('place', [
      member.zone !== null && `zone ${member.zone}`,
      address,
      timeline !== null && `timeline ${timeline}`,
      lsn,
    ]),
    isMaster && votes(cluster),
  );
}

function otherTag({ role, isFormerMaster }: Member): string {
  if (isFormerMaster) return 'former master';
  return role === 'master' ? 'writable' : role;
}

function facts(kind: string, texts: readonly (string | null | false)[]): View {
  return h(
    `p.facts.${kind}`,
    {},
    texts.map((text) => typeof text === 'string' && [h('span', {}, text), ' ']),
  );
}

function votes({ votes: { voters, needed, held } }: Cluster): View {
  const pips = Array.from({ length: voters }, (_, index) => h(index < held ? 'i.pip.held' : 'i.pip'));
  return h('p.votes', {}, h('span.pips', {}, pips), `${held} of ${voters} votes, ${needed} needed`);
}
