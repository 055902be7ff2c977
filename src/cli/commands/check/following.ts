/**
 * Checks that every node could stream from every other. A candidate that the others cannot follow is never
 * promoted, and pg_hba.conf, passwords and ~/.pgpass can differ between hosts. Each node's server therefore
 * opens a replication connection with the conninfo that a worker would give it.
 */
import type pg from 'pg';
import { followConninfo } from '../../../core/detection/following.js';
import { keywordOf, withKeywords } from '../../../core/formats/conninfo.js';
import type { Observation, Voter } from '../../../core/model/types.js';
import { ConninfoError, openClient, queryWithDeadline } from '../../../postgres/client/connect.js';
import { classifyFailure, sqlStateOf } from '../../../postgres/client/failure.js';
import { answered, type ClusterPoll, type NodePoll } from '../../cluster/cluster-poll.js';
import { about, type Finding } from '../../cluster/finding.js';
import { failureText } from '../../connection/failure-text.js';
import { openFor } from './facts.js';

export interface Refusal {
  readonly from: string;
  /** The host from which `from` connects; empty if there is none. */
  readonly fromHost: string;
  readonly to: string;
  readonly user: string;
  readonly reason: string;
  /** False if the attempt came from this host, with the credentials of `from`, and not from its host. */
  readonly isCertain: boolean;
}

/** The outcome of all connection attempts. */
export interface Following {
  readonly refusals: readonly Refusal[];
  /** Nodes whose attempts had to be made from this host, with this host's password file. */
  readonly unverified: readonly string[];
}

interface Node {
  readonly voter: Voter;
  readonly observation: Observation;
}

/** `here` is the node whose server runs on this host; null if there is none, or it is unknown. */
export async function followingFindings(
  cluster: ClusterPoll,
  here: string | null,
): Promise<readonly Finding[]> {
  const nodes = answeringNodes(cluster.nodes);
  if (nodes.length < 2) return [];
  const tried = await Promise.all(nodes.map((from) => followingOf(from, nodes, here)));
  return judgeFollowing({
    refusals: tried.flatMap(({ refusals }) => refusals),
    unverified: tried.flatMap(({ unverified }) => unverified),
  });
}

function answeringNodes(polls: readonly NodePoll[]): readonly Node[] {
  return polls.flatMap((node): readonly Node[] => {
    const poll = answered(node);
    return poll === null || node.voter.kind !== 'node'
      ? []
      : [{ voter: node.voter, observation: poll.observation }];
  });
}

/** The running nodes and replicas that could not stream from the node `name` if it had this replication host. */
export async function refusalsAt(
  cluster: ClusterPoll,
  name: string,
  replicationHost: string,
): Promise<readonly Pick<Refusal, 'from' | 'reason'>[]> {
  const nodes = answeringNodes([...cluster.nodes, ...(cluster.replicas ?? [])]);
  const node = nodes.find(({ voter }) => voter.name === name);
  if (node === undefined) return [];
  const to = { ...node, voter: { ...node.voter, replicationHost } };
  const attempts = nodes
    .filter((from) => from !== node)
    .map(async (from) => {
      const client = await openFor(from.voter.conninfo).catch(() => null);
      if (client === null) return [];
      const reason = await tryThere(client, conninfoTowards(from, to), accepted);
      client.end().catch(() => undefined);
      return reason === null || reason === 'unverified' ? [] : [{ from: from.voter.name, reason }];
    });
  return (await Promise.all(attempts)).flat();
}

async function followingOf(from: Node, nodes: readonly Node[], here: string | null): Promise<Following> {
  const found: Refusal[] = [];
  let isUnverified = false;
  const { name, conninfo: own } = from.voter;
  const client = await openFor(own).catch(() => null);
  // An unreachable node is reported elsewhere.
  if (client === null) return { refusals: [], unverified: [] };
  try {
    for (const to of nodes) {
      if (to === from || to.observation.replication.some((row) => row.name === name)) continue;
      const conninfo = conninfoTowards(from, to);
      const there = await tryThere(client, conninfo);
      const reason = there === 'unverified' ? await tryHere(conninfo) : there;
      isUnverified ||= there === 'unverified' && name !== here;
      if (reason === null) continue;
      found.push({
        from: name,
        fromHost:
          (to.voter.replicationHost && from.voter.replicationHost) ??
          keywordOf(own, 'hostaddr') ??
          keywordOf(own, 'host') ??
          '',
        to: to.voter.name,
        user: keywordOf(conninfo, 'user') ?? 'postgres',
        reason,
        isCertain: there !== 'unverified' || name === here,
      });
    }
  } finally {
    client.end().catch(() => undefined);
  }
  return { refusals: found, unverified: isUnverified ? [name] : [] };
}

/**
 * The conninfo that an election would write to re-point `from`. Its application_name differs, so that the
 * connection is not mistaken for a standby.
 */
function conninfoTowards(from: Node, to: Node): string {
  const { primaryConninfo } = from.observation;
  const written = followConninfo(from.voter, primaryConninfo, to.voter, '', to.observation.primaryConninfo);
  const name = { application_name: 'pgkeeper check', fallback_application_name: null };
  // The WAL receiver looks up ~/.pgpass under the database name "replication".
  return withKeywords(written, { ...name, connect_timeout: '2', dbname: 'replication' });
}

const askMs = 2000;
/**
 * Failures that are not refusals. A timeout is reported under reachability, and a full server has not
 * rejected the credentials. A server that answers a statement with an error has accepted the connection: a
 * WAL sender takes no SQL.
 */
const notARefusal = /no answer in time|max_wal_senders|^the server answered with an error/;
/** The same without the timeout, for an address whose reachability nothing else tests. */
const accepted = /max_wal_senders|^the server answered with an error/;
/** Matches the wording of pgkeeper.connection_failure. */
const wantsPassword = /^dblink asks a role that is not superuser/;

/**
 * Connects from the server of `client`. Returns the reason for a refusal, or null. Returns 'unverified' if this
 * role may not use dblink without a password.
 */
async function tryThere(client: pg.Client, conninfo: string, harmless = notARefusal): Promise<string | null> {
  try {
    // With a statement_timeout, pgkeeper.ask connects from this session itself. client_encoding must be that
    // of the database: any other would be set by SQL, which a WAL sender refuses.
    await queryWithDeadline(client, `set statement_timeout = ${askMs + 1000}`, [], askMs);
    const { rows } = await queryWithDeadline(
      client,
      `select pgkeeper.ask($1 || ' replication=true client_encoding=' || getdatabaseencoding(), 'SHOW server_version', $2) ->> 'failure' as failure`,
      [conninfo, askMs],
      askMs * 3,
    );
    const { failure } = rows[0] as { readonly failure: string | null };
    if (failure === null || harmless.test(failure)) return null;
    if (!wantsPassword.test(failure)) return failure;
    // If the conninfo has a password, this error means that the server let it in without asking for one.
    return keywordOf(conninfo, 'password') === undefined ? 'unverified' : null;
  } catch {
    return null;
  }
}

async function tryHere(conninfo: string): Promise<string | null> {
  try {
    // Ignore the operator's PGPASSWORD, because the WAL receiver would not have it.
    const options = {
      applicationName: 'pgkeeper check',
      connectTimeoutMs: askMs,
      replication: true as const,
      ownPasswordOnly: true,
    };
    const client = await openClient(conninfo, options);
    client.end().catch(() => undefined);
    return null;
  } catch (error) {
    // The server's own text may be in any language.
    const text =
      sqlStateOf(error) === '28P01' ? 'password authentication failed' : failureText(classifyFailure(error));
    return error instanceof ConninfoError || notARefusal.test(text) ? null : text;
  }
}

/** One finding for each server that refuses, and each reason. */
export function judgeFollowing({ refusals, unverified }: Following): readonly Finding[] {
  if (refusals.length === 0)
    return [
      about(
        'ok',
        null,
        'following',
        unverified.length === 0
          ? 'every node could follow every other'
          : `every node could follow every other, as far as this host can tell; run pgkeeper check on the host of ${unverified.join(' and ')} too, to test the password file there`,
      ),
    ];
  const groups = new Map<string, Refusal[]>();
  for (const one of refusals) {
    const key = JSON.stringify([one.to, one.user, one.reason, one.isCertain]);
    groups.set(key, [...(groups.get(key) ?? []), one]);
  }
  return [...groups.values()].flatMap((group) => {
    const [first] = group;
    return first === undefined ? [] : [judgeGroup(first, group)];
  });
}

function judgeGroup({ to, user, reason, isCertain }: Refusal, group: readonly Refusal[]): Finding {
  const names = group.map(({ from }) => from).join(', ');
  if (!isCertain)
    return about(
      'warning',
      to,
      'following',
      `refuses this host with the replication credentials of ${names} (user ${user}): ${reason}`,
      `run pgkeeper check on the host of ${names} too, as the user who runs PostgreSQL`,
    );
  const text = `refuses ${names}, which would have to stream from it as ${user} if the master failed (${reason}); with synchronous replication it would not be promoted then`;
  return about('problem', to, 'following', text, fixOf(to, user, reason, group));
}

function fixOf(to: string, user: string, reason: string, group: readonly Refusal[]): string {
  const names = group.map(({ from }) => from).join(', ');
  if (/pg_hba/.test(reason)) {
    const lines = group.map(({ fromHost }) => hbaLine(user, fromHost));
    return [`at the top of pg_hba.conf of ${to}, then SELECT pg_reload_conf();`, ...new Set(lines)].join(
      '\n',
    );
  }
  if (/password/i.test(reason))
    return `on ${names}: write the password into primary_conninfo, or for every node into ~/.pgpass of the user who runs PostgreSQL:\n*:*:*:${user}:PASSWORD`;
  return `on ${names}: the user, password and TLS options of primary_conninfo must also be valid for ${to}`;
}

/** The method md5 also accepts passwords that are stored as SCRAM. */
function hbaLine(user: string, host: string): string {
  const quoted = /^[a-z_][a-z0-9_]*$/.test(user) ? user : `"${user}"`;
  if (host === '' || host.startsWith('/')) return `local replication ${quoted} md5`;
  const mask = host.includes(':') ? '/128' : /^[\d.]+$/.test(host) ? '/32' : '';
  return `host replication ${quoted} ${host}${mask} md5`;
}
