/** Finds the logins whose password a false server at a registered address could get, or pass on. Pure. */
import { keywordOf } from '../../../core/formats/conninfo.js';
import { isSocketHost } from '../../../core/formats/conninfo-rules.js';
import { declinesBinding, demandOf, demands, hasChosenMethods } from '../../../core/formats/login-demands.js';
import { since } from '../../../core/formats/postgres-versions.js';
import {
  protectedConninfo,
  type ServerProofs,
  serverProofs,
} from '../../../postgres/reports/login-proofs.js';
import { answered, type ClusterPoll } from '../../polls/cluster-poll.js';
import { type Advice, about, type Finding } from '../finding.js';

const page = 'docs/password-safety.md';
const verifies = (conninfo: string): boolean =>
  keywordOf(conninfo, 'sslmode')?.startsWith('verify-') === true;

const gaps = {
  unwritten: (names: string): Advice => ({
    text: `a false server at the address of ${names} would still get the password`,
    fix: `the master's worker closes that within two minutes, unless the cluster is paused. After an upgrade, first run:\npgkeeper migrate`,
  }),
  plain: (names: string): Advice => ({
    text: `a login to or from ${names} sends its password in clear text or as MD5, so a false server would get it too`,
    fix: `use scram-sha-256 for the workers and for replication, or verify certificates: see ${page}`,
  }),
  oldLibpq: (names: string): Advice => ({
    text: `a false server at the address of ${names} would get the password from replication, because PostgreSQL before ${since.requireAuth} can prevent that only with TLS`,
    fix: 'give every server a certificate, which may be self-signed (docs/tls.md), and run:\npgkeeper set ssl=on',
  }),
  optionalTls: (names: string, table: string): Advice => ({
    text: `TLS is optional for the logins to ${names}, so a false server could pass a login on to the real one`,
    fix: `on the master:\nUPDATE pgkeeper.${table} SET conninfo = conninfo || ' sslmode=require' WHERE conninfo !~ 'sslmode=(require|verify)';`,
  }),
  unverifiedStream: (names: string): Advice => ({
    text: `${names} does not verify certificates in replication, so a false server would get that password`,
    fix: 'run pgkeeper set pg_keeper.replication_tls=registered; on a read replica, edit primary_conninfo',
  }),
  awaited: (names: string, _: string, workers: string): Advice => ({
    text: `a false server at the address of ${names} would still get the password, because the worker of ${workers} has not tested its logins`,
    fix: 'that ends by itself two minutes after every worker runs pgkeeper 0.10.0 or newer and can log in to every server',
  }),
} as const;

function gapOf(proofs: ServerProofs, upstream: string, major: number): keyof typeof gaps | null {
  const { server, hasPassword, awaited, met } = proofs;
  const { conninfo, kind } = server;
  const demand = demandOf(conninfo);
  const namesPassword = ['password', 'passfile'].some((keyword) => keywordOf(conninfo, keyword));
  if (!(hasPassword || (awaited.length > 0 && namesPassword))) return null;
  if (isSocketHost(keywordOf(conninfo, 'host') ?? '') || hasChosenMethods(conninfo)) return null;
  if (verifies(conninfo)) {
    const isOpen = awaited.length === 0 && met === demands.nothing && upstream !== '' && !verifies(upstream);
    return isOpen ? 'unverifiedStream' : null;
  }
  if (awaited.length > 0 && demand === demands.nothing) return 'awaited';
  if (awaited.length === 0 && protectedConninfo(conninfo, met, major) !== conninfo) return 'unwritten';
  if (demand === demands.nothing) return 'plain';
  if (demand === demands.binding || declinesBinding(conninfo)) return null;
  if (major < since.requireAuth && kind === 'node') return 'oldLibpq';
  return awaited.length === 0 && met === demands.binding ? 'optionalTls' : null;
}

export function loginDemandFindings(cluster: ClusterPoll, major: number): readonly Finding[] {
  const polls = [...cluster.nodes, ...(cluster.replicas ?? [])];
  const pollOf = (name: string) => {
    const found = polls.find(({ voter }) => voter.name === name);
    return found === undefined ? null : answered(found);
  };
  const tableOf = ({ server: { name, kind } }: ServerProofs): string =>
    cluster.registry.nodes.some((one) => one.name === name) ? `${kind}_info` : 'replica_info';
  const groups = new Map<string, { readonly gap: keyof typeof gaps; readonly members: ServerProofs[] }>();
  for (const one of serverProofs(cluster.registry, (name) => pollOf(name)?.logins?.loginProofs)) {
    const seen = pollOf(one.server.name)?.observation;
    const gap = gapOf(one, seen?.inRecovery === true ? seen.primaryConninfo : '', major);
    if (gap === null) continue;
    const key = gap === 'optionalTls' ? tableOf(one) : gap;
    groups.set(key, { gap, members: [...(groups.get(key)?.members ?? []), one] });
  }
  return [...groups].map(([key, { gap, members }]) => {
    const names = members.map(({ server }) => server.name).join(', ');
    const workers = [...new Set(members.flatMap(({ awaited }) => awaited))].sort().join(', ');
    const { text, fix } = gaps[gap](names, key, workers);
    return about('warning', null, 'password', text, fix);
  });
}
