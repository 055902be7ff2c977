/** Writes haproxy.cfg for a cluster, and the rules that Compose and the chart share with it (deploy-files.ts). Pure. */

import { sameClusterHeader } from '../../http/own-cluster.js';
import { keepalives } from '../../settings/keepalives.js';
import { poolPortRules } from './pool-port.js';

export interface Endpoint {
  readonly host: string;
  readonly port: number;
}

export interface ProxyNode {
  readonly name: string;
  /** It serves only reads. */
  readonly isReplica?: boolean;
  readonly server: Endpoint;
  /** The worker's HTTP listener. */
  readonly listener: Endpoint & { readonly hasTls: boolean };
}

export interface ProxyPool extends Endpoint {
  /** The node on the pool's host, whose worker knows whether the pool works. */
  readonly node: string | null;
}

export interface HaproxyPlan {
  /** The comment at the top. */
  readonly heading: readonly string[];
  /** '' = every IPv4 address. */
  readonly bind: string;
  readonly writePort: number;
  readonly readPort: number;
  readonly nodes: readonly ProxyNode[];
  /** T. */
  readonly failoverMs: number;
  /** The time between two checks, and the longest that a connection to a node may take. */
  readonly checkMs: number;
  readonly tcpTimeoutMs?: number | undefined;
  readonly maxLagBytes?: number | undefined;
  /** Of the read port. */
  readonly balance?: string | undefined;
  /** The host names that HAProxy looks up again while it runs. */
  readonly dnsNames?: readonly string[];
  /** The operator's own, as `SECTION: LINE`. */
  readonly lines?: readonly string[];
  /** The unit starts HAProxy as its own user. */
  readonly isUnprivileged?: boolean;
  /** Only the workers of this cluster count. It needs workers of 0.10.0, and a new file after a major upgrade. */
  readonly systemIdentifier?: string;
  /** A further port, which leads to the first of these pools that works. */
  readonly toPools?: { readonly port: number; readonly pools: readonly ProxyPool[] } | undefined;
}

export const haproxySections = ['global', 'defaults', 'resolvers', 'write', 'read'] as const;

function ownLines({ lines = [] }: HaproxyPlan, section: (typeof haproxySections)[number]): string {
  return lines
    .filter((line) => line.startsWith(`${section}:`))
    .map((line) => `\n    ${line.slice(section.length + 1).trim()}`)
    .join('');
}

function resolversOf(plan: HaproxyPlan): string {
  const own = ownLines(plan, 'resolvers');
  return `
resolvers dns${own.includes('nameserver') ? '' : '\n    parse-resolv-conf'}
    # A node keeps its last address while the name servers fail.
    hold nx 7d
    hold other 7d
    hold refused 7d
    hold timeout 7d${own}
`;
}

export function endpointText({ host, port }: Endpoint): string {
  return `${host.includes(':') ? `[${host}]` : host}:${port}`;
}

/** How long a new connection waits for a master. */
export function waitMsOf(failoverMs: number): number {
  return Math.max(30_000, 2 * failoverMs);
}

/** HAProxy allows few characters in a name. The number keeps the changed names apart. */
function labelOf(name: string, place: number): string {
  const isUsable = /^[\w.-]+$/.test(name) && !/^wait$|-as-master$|\.\d+$/.test(name);
  return isUsable ? name : `${name.replace(/[^\w-]/g, '_')}.${place + 1}`;
}

const changeOfUser = `
.if defined(NOTIFY_SOCKET)
    # The package that brings the systemd service also brings this user.
    user haproxy
    group haproxy
.endif`;

/**
 * Adds TLS to the role checks of one node. HAProxy gives a check only `inter` for its own handshake. A busy worker would
 * fail every check, and their repetition would keep it busy. Here the handshake counts toward `timeout check`.
 * A role check shows no secret, and the certificate may be for another name.
 */
function tlsRelay(label: string, socket: string, listener: string): string {
  return `# The checks of this node's worker pass through here, which gives their TLS handshake more time.
listen tls-${label}
    no log
    bind ${socket}
    timeout connect 3s
    timeout server-fin 100ms
    retries 0
    srvtcpka-idle 1s
    srvtcpka-cnt 1
    server ${label} ${listener} ssl verify none
`;
}

/** A node, as the words that stand for it in the rules. */
export interface RuleNode {
  readonly label: string;
  /** Its place among the nodes that can be master. A variable's name allows fewer characters than a label. */
  readonly number: string;
  readonly server: string;
  /** The address of its role checks, and the word `check`. */
  readonly asking: string;
}

/** Gives the text of each node, one below the other. */
type Repeat = (text: (node: RuleNode) => string) => string;

/** What differs between hosts, Compose and the chart. Added lines begin with their line break. */
export interface RuleSite
  extends Pick<HaproxyPlan, 'failoverMs' | 'checkMs' | 'tcpTimeoutMs' | 'maxLagBytes' | 'systemIdentifier'> {
  /** The workers know the proxy by this. */
  readonly name: string;
  /** The addresses of the nodes that can be master, with commas. */
  readonly listed: string;
  /** Their labels, each between these two texts, with commas. */
  readonly joinLabels: (before: string, after: string) => string;
  readonly forCandidates: Repeat;
  /** These include the read replicas. */
  readonly forReaders: Repeat;
  /** The judge's socket. */
  readonly judge: string;
  readonly judgeLines?: string;
  readonly hasLog?: boolean;
  readonly maxConnections: string;
  /** Continues the line `default-server`, which ends the defaults. */
  readonly afterDefaultServer: string;
  /** Further sections. */
  readonly relays?: readonly string[];
  readonly writeBind: string;
  readonly readBind: string;
  readonly balance: string;
  readonly readLines?: string;
  /** For the servers of the read port. */
  readonly readOptions?: string;
}

/** The part of a site that follows from a list of nodes. */
export function siteOfNodes(
  candidates: readonly RuleNode[],
  readers = candidates,
): Pick<RuleSite, 'joinLabels' | 'forCandidates' | 'forReaders'> {
  return {
    joinLabels: (before, after) => candidates.map(({ label }) => before + label + after).join(),
    forCandidates: (text) => candidates.map(text).join('\n'),
    forReaders: (text) => readers.map(text).join('\n'),
  };
}

export function haproxyCfg(plan: HaproxyPlan): string {
  const { bind, writePort, readPort, toPools, dnsNames = [] } = plan;
  const candidates = plan.nodes.filter(({ isReplica }) => !isReplica);
  const address = (endpoint: Endpoint): string =>
    endpointText(endpoint) +
    (dnsNames.includes(endpoint.host) ? ' resolvers dns resolve-prefer ipv4 resolve-opts allow-dup-ip' : '');
  const judge = `abns@pgkeeper-${bind.replace(/[^\w.-]/g, '_').slice(0, 60)}-${writePort}`;
  const relayOf = (node: ProxyNode): string => `${judge}-tls${plan.nodes.indexOf(node) + 1}`;
  const wordsOf = (node: ProxyNode): RuleNode => ({
    label: labelOf(node.name, plan.nodes.indexOf(node)),
    number: String(candidates.indexOf(node) + 1),
    server: address(node.server),
    asking: `${node.listener.hasTls ? relayOf(node) : address(node.listener)} check`,
  });
  const escaped = (text: string): string => text.replaceAll('%', '%%');
  const rules = haproxyRules({
    ...plan,
    ...siteOfNodes(candidates.map(wordsOf), plan.nodes.map(wordsOf)),
    name: escaped(`${bind.slice(0, 70) || '*'}:${writePort}`),
    listed: escaped(candidates.map(({ server }) => `${server.host}:${server.port}`).join()),
    judge,
    hasLog: true,
    maxConnections: toPools === undefined ? '4000' : '2600',
    afterDefaultServer: ` init-addr libc,none${ownLines(plan, 'defaults')}`,
    relays: plan.nodes.flatMap((node, place) =>
      node.listener.hasTls ? tlsRelay(labelOf(node.name, place), relayOf(node), address(node.listener)) : [],
    ),
    writeBind: `bind ${endpointText({ host: bind, port: writePort })}${ownLines(plan, 'write')}`,
    readBind: `bind ${endpointText({ host: bind, port: readPort })}`,
    balance: plan.balance ?? 'leastconn',
    readLines: ownLines(plan, 'read'),
  });
  const poolRules =
    toPools === undefined
      ? ''
      : poolPortRules({
          ...plan,
          ...clusterWords(plan),
          judge: `${judge}-pools`,
          bind: endpointText({ host: bind, port: toPools.port }),
          silence: silenceOf(plan),
          pools: toPools.pools.map((pool) => {
            const node = plan.nodes.find(({ name }) => name === pool.node);
            const label = endpointText(pool).replace(/\W/g, '_');
            return { label, server: address(pool), asking: node === undefined ? null : wordsOf(node).asking };
          }),
        });
  return `${plan.heading.map((line) => `# ${line}`).join('\n')}

global${plan.isUnprivileged === true ? '' : changeOfUser}
    # More than the ports take together, so that clients cannot keep the judge from answering.
    maxconn 8100
    log stdout format short daemon notice
    # HAProxy takes every server for up until its first check, so run the first checks at once.
    max-spread-checks 1ms${ownLines(plan, 'global')}
${dnsNames.length > 0 ? resolversOf(plan) : ''}
${rules}${poolRules}`;
}

function silenceOf({
  tcpTimeoutMs = 15_000,
  failoverMs,
}: Pick<RuleSite, 'tcpTimeoutMs' | 'failoverMs'>): string {
  return `tcp-ut ${Math.ceil(Math.max(tcpTimeoutMs, failoverMs) / 1000)}s`;
}

/** The start of a role check's parameters, and the line that follows its expected status. */
function clusterWords({ systemIdentifier }: Pick<RuleSite, 'systemIdentifier'>): {
  readonly cluster: string;
  readonly expectCluster: string;
} {
  if (systemIdentifier === undefined) return { cluster: '', expectCluster: '' };
  return {
    cluster: `cluster=${systemIdentifier}&`,
    expectCluster: `\n    http-check expect hdr name ${sameClusterHeader}`,
  };
}

/** From the section `defaults` to the read port. */
export function haproxyRules(site: RuleSite): string {
  const { failoverMs, checkMs, maxLagBytes, judge, readOptions = '' } = site;
  const each: Repeat = (line) => site.forCandidates((node) => `    ${line(node)}`);
  const eachReader: Repeat = (line) => site.forReaders((node) => `    ${line(node)}`);
  const silence = silenceOf(site);
  const { cluster, expectCluster } = clusterWords(site);
  const waitMs = waitMsOf(failoverMs);
  const retryMs = Math.min(checkMs, 1000);
  // A held check and its round trip must fit into `timeout check`, with time to spare for a busy worker.
  const holdMs = Math.max(0, 700 - Math.max(checkMs, 100));
  const steppedDown = site.forCandidates(
    ({ label, number, asking }) => `backend stepped-down-${label}
    no log
    timeout check 10s
    # A held check on a silent or rebooted host must not hide the next answer.
    srvtcpka-idle 1s
    srvtcpka-cnt 1
    option httpchk
    http-check send meth HEAD uri-lf /stepped-down?${cluster}permit=1&wait=5000&seen=%[var(proc.stays${number})]
    http-check expect status 200-599
    http-check set-var(proc.stays${number}) res.fhdr_cnt(pgkeeper-stays)
    server ${label} ${asking} inter ${checkMs}ms
`,
  );
  return `defaults
    mode tcp${site.hasLog ? '\n    log global' : ''}
    maxconn ${site.maxConnections}

    # A connection that finds no server is tried again every ${retryMs} ms, for ${Math.round(waitMs / 1000)} s.
    # The pause between two attempts is \`timeout connect\`, but at most 1 s. That timeout must be at least two round trips to a node.
    timeout connect ${checkMs}ms
    retries ${Math.ceil(waitMs / retryMs)}
    option redispatch 1
    option abortonclose
    timeout check 1s

    # Idle sessions and long queries are not cut: 24 days is about the most that HAProxy allows.
    timeout client 24d
    timeout server 24d
    timeout client-fin 30s

    # The clients on a lost host must not keep their locks.
    option clitcpka
    clitcpka-idle ${keepalives.idleSeconds}s
    clitcpka-intvl ${keepalives.intervalSeconds}s
    clitcpka-cnt ${keepalives.count}

    # TCP ends the sessions on a host that has been silent for \`tcp-ut\`, which must be T or more.
    # That option is on each server line, because HAProxy 2.6 ignores it here.
    option srvtcpka
    srvtcpka-idle 5s
    srvtcpka-intvl 1s
    srvtcpka-cnt 60
    default-server rise 1 fall 1${site.afterDefaultServer}

# With the list and the parameters after it, pgkeeper warns of a node that this file lacks, or that this proxy does not reach.
# permit=1 tells the workers that this proxy finds a master without its worker.
# A worker holds a check for up to \`wait\` ms, until its answer differs from the one that HAProxy has.
# At a start every server is up without an answer, so /primary is held only once a master has answered.
backend primary
    option httpchk
    http-check send meth HEAD uri-lf /primary?${cluster}proxy=${site.name}&nodes=${site.listed}&alive=${site.joinLabels('%[srv_is_up(alive/', ')]')}&host=%H&pid=%pid&permit=1&wait=%[var(proc.wait)]
    http-check send-state
    http-check expect status 200${expectCluster}
    http-check set-var(proc.wait) int(${holdMs})
    http-check set-var(proc.master) srv_name
${each(({ label, asking }) => `server ${label} ${asking} inter ${checkMs}ms`)}

# Each worker's last answer counts until its next one. Only a "no" has the header.
${[steppedDown, ...(site.relays ?? [])].join('\n')}
# Up while the judge wants to keep the last master, and that server answers. So no client is sent to a frozen one.
# It takes three checks, so that the worker has been asked again by then.
backend kept
    no log
    timeout check 3s
    option tcp-check
    tcp-check connect addr ${judge}
    tcp-check send-lf "HEAD /kept?%[srv_name] HTTP/1.0\\r\\nmasters: %[nbsrv(verdict)]\\r\\n\\r\\n"
    tcp-check expect rstring "^HTTP/1.. 200" on-error "not needed"
    tcp-check connect default linger
    tcp-check send-binary 0000000804d21630
    tcp-check expect rstring ^[GNE]
${each(({ label, server }) => `server ${label} ${server} check inter ${5 * checkMs}ms fastinter ${checkMs}ms downinter ${checkMs}ms rise 3`)}
    # Usually no node is up here, and HAProxy would raise an alert for that.
    server wait 127.0.0.1:1 backup

backend replica
    option httpchk HEAD /replica?${cluster}${maxLagBytes === undefined ? '' : `lag=${maxLagBytes}&`}wait=${holdMs}
    http-check send-state
    http-check expect status 200${expectCluster}
${eachReader(({ label, asking }) => `server ${label} ${asking} inter ${checkMs}ms`)}

# Up while a standby has lost its master. The sessions on it then end, because they would read old rows.
backend cut-off
    no log
    timeout check 10s
    srvtcpka-idle 1s
    srvtcpka-cnt 1
    option httpchk HEAD /cut-off?wait=5000
    http-check send-state
    http-check expect status 200
${eachReader(({ label, asking }) => `server ${label} ${asking} inter 1s`)}
    server wait 127.0.0.1:1 backup

# Asks the server itself whether it offers GSS encryption, which needs no login. Two failures span T.
backend alive
    timeout check 0
    option tcp-check
    tcp-check connect default linger
    tcp-check send-binary 0000000804d21630
    tcp-check expect rstring ^[GNE]
${eachReader(({ label, server }) => `server ${label} ${server} check inter ${Math.ceil(failoverMs / 2)}ms fall 2`)}

# Judges the node that a check names: 200 for the master, 503 if another node is master, and 404 while none is.
# So sessions outlast a restart of the master's worker, and end as soon as a silent master has a successor.
# For /reader: 200 for a standby in service, 404 while its server still answers and is not cut off, and otherwise 503.
frontend judge
    mode http${site.judgeLines ?? ''}
    no log
    bind ${judge}
    bind ${judge}-late name late
    tcp-request inspect-delay 2s
    tcp-request content accept if !{ so_name late } || WAIT_END
    # While the verdicts agree with the workers, a check rests for 2 s before its answer.
    # After a reload, another process may be asking, so each check says how many masters its process sees.
${each(({ label }) => `use_backend judging if { srv_is_up(verdict/${label}) } !{ srv_is_up(primary/${label}) }`)}
    use_backend rest if !{ so_name late } { req.hdr(masters) -m str 1 } { nbsrv(verdict) eq 1 } { nbsrv(primary) eq 1 } { var(proc.settled) -m found }
    default_backend judging

# Leads back to the judge, by the socket that waits. Any change in \`primary\` cuts the resting checks short.
# Those checks fail once, and are repeated without a rest.
backend rest
    mode http
    no log
${each(({ label }) => `use-server ${label} if TRUE`)}
${each(({ label }) => `server ${label} ${judge}-late track primary/${label} backup on-marked-down shutdown-sessions`)}
${each(({ label }) => `server ${label}-as-master ${judge} track primary/${label} on-marked-up shutdown-backup-sessions`)}

backend judging
    mode http
${eachReader(({ label }) => `http-request return status 200 if { srv_is_up(replica/${label}) } { req.fhdr(x-haproxy-server-state) -m sub "name=reader/${label};" }`)}
${eachReader(({ label }) => `http-request return status 404 if { srv_is_up(alive/${label}) } !{ srv_is_up(cut-off/${label}) } { req.fhdr(x-haproxy-server-state) -m sub "name=reader/${label};" }`)}
    # A node first takes no new connections. Those that still try to reach it then move on, and are not closed.
    http-request return status 404 if { path /reader } { req.fhdr(x-haproxy-server-state) -m beg UP }
    http-request return status 503 if { path /reader }
    # The first verdicts are in after 200 ms.
    http-request set-var(proc.started) date(0,ms) unless { var(proc.started) -m found }
    http-request set-var(proc.settled) bool(true) if { date(0,ms),sub(proc.started) ge 200 }
    # While no node answers /primary, the last one that did is the master, unless it has stepped down.
${each(({ label, number }) => `http-request set-var(txn.kept) var(proc.master) if { nbsrv(primary) eq 0 } { var(proc.master) -m str -- ${label} } { var(proc.stays${number}) -m int 1 }`)}
    # If none has since the start of HAProxy, it is the only one whose worker says that it stays.
    # All workers get 500 ms for their first answer.
    http-request set-var(txn.staying) int(0) if { nbsrv(primary) eq 0 } !{ var(proc.master) -m found } { date(0,ms),sub(proc.started) ge 500 }
${each(({ number }) => `http-request set-var(txn.staying) var(txn.staying),add(1) if { var(proc.stays${number}) -m int 1 }`)}
${each(({ label, number }) => `http-request set-var(txn.kept) str(${label}) if { var(txn.staying) -m int 1 } { var(proc.stays${number}) -m int 1 }`)}
${each(({ label }) => `http-request set-var(proc.master) var(txn.kept) if { var(txn.staying) -m int 1 } { var(txn.kept) -m str -- ${label} } { srv_is_up(kept/${label}) }`)}
    http-request return status 200 if { path /kept } { query,strcmp(txn.kept) eq 0 }
${each(({ label }) => `http-request return status 200 if { var(txn.kept) -m str -- ${label} } { srv_is_up(kept/${label}) } { req.fhdr(x-haproxy-server-state) -m sub "name=verdict/${label};" }`)}
    # After a start of HAProxy, a silent node is up although it has never answered.
    http-request return status 404 unless { nbsrv(primary) eq 1 } { var(proc.master) -m found }
${each(({ label }) => `http-request return status 200 if { srv_is_up(primary/${label}) } { req.fhdr(x-haproxy-server-state) -m sub "name=verdict/${label};" }`)}
    http-request return status 503

# A check that fails because HAProxy itself stalls must end no session, so it takes three after one that was cut short.
backend verdict
    timeout check 3s
    option httpchk
    http-check send meth HEAD uri / hdr masters %[nbsrv(verdict)]
    http-check send-state
    http-check disable-on-404
${each(({ label }) => `server ${label} ${judge} check inter 30ms fastinter 5ms downinter 15ms fall 4`)}

backend reader
    option httpchk HEAD /reader
    http-check send-state
    http-check disable-on-404
${eachReader(({ label }) => `server ${label} ${judge} check inter 500ms fastinter 100ms fall 3`)}

listen write
    ${site.writeBind}
    # At a start or a reload, every server is up until its first check. After a failover, two can be up for a moment.
    # New connections wait here meanwhile, because HAProxy would send them to any of those servers.
    tcp-request inspect-delay 200ms
    tcp-request content accept if { nbsrv(write) le 1 } { var(proc.settled) -m found }
    tcp-request content reject if WAIT_END { nbsrv(write) gt 1 }
    # HAProxy passes on a 404 of a tracked server only with these two lines.
    option httpchk
    http-check disable-on-404
${each(({ label, server }) => `server ${label} ${server} ${silence} track verdict/${label} on-marked-down shutdown-sessions`)}
    # With no server up, HAProxy would close new connections. Nothing listens here, so they are retried.
    server wait 127.0.0.1:1 backup

listen read
    ${site.readBind}
    balance ${site.balance}
    hash-type consistent${site.readLines ?? ''}
    # While several servers are up, HAProxy uses up the retries without a pause.
    # So new connections wait here while a standby is up that has just failed its role check.
    tcp-request inspect-delay 600ms
    tcp-request content set-var(txn.replicas) nbsrv(replica)
    tcp-request content accept if { nbsrv(reader),sub(txn.replicas) le 0 } || WAIT_END
    option httpchk
    http-check disable-on-404
${eachReader(({ label, server }) => `server ${label} ${server}${readOptions} ${silence} track reader/${label} on-marked-down shutdown-sessions`)}
    # With no standby left, the master serves the reads.
${each(({ label, server }) => `server ${label}-as-master ${server}${readOptions} ${silence} track verdict/${label} on-marked-down shutdown-sessions backup`)}
    server wait 127.0.0.1:1 backup
`;
}
