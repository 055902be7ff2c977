/** The sections of haproxy.cfg for a port that leads to the pools of other hosts. They follow those of haproxy-cfg.ts. Pure. */

export interface RulePool {
  readonly label: string;
  readonly server: string;
  /** The address of its worker's checks, and the word `check`. Null if its host has no node. */
  readonly asking: string | null;
}

export interface PoolSite {
  /** In the order of preference. */
  readonly pools: readonly RulePool[];
  readonly bind: string;
  /** The socket of the pools' judge. */
  readonly judge: string;
  readonly failoverMs: number;
  readonly silence: string;
  readonly cluster: string;
  readonly expectCluster: string;
}

/** Below PgBouncer's max_client_conn of 800. Further clients go to the next pool. */
const clientsPerPool = 700;

export function poolPortRules(site: PoolSite): string {
  const { pools, judge } = site;
  const each = (line: (pool: RulePool) => string, among = pools): string =>
    among.map((pool) => `\n    ${line(pool)}`).join('');
  const withWorker = pools.filter(({ asking }) => asking !== null);
  const isAlive = ({ label }: RulePool): string =>
    `{ req.fhdr(x-haproxy-server-state) -m sub "name=pool-verdict/${label};" } { srv_is_up(pool-alive/${label}) }`;
  return `
# Each failed check takes a second, so a silent pool is given up shortly before T.
backend pool-alive
    no log
    timeout check 0
    option tcp-check
    tcp-check connect default linger
    tcp-check send-binary 0000000804d21630
    tcp-check expect rstring ^[GNE]${each(({ label, server }) => `server ${label} ${server} check inter 1s fastinter 1ms fall ${Math.max(1, Math.round(site.failoverMs / 1000) - 1)}`)}

# A restart of a worker moves no client.
backend pool-open
    no log
    option httpchk HEAD /pool?${site.cluster}
    http-check expect status 200${site.expectCluster}${each(({ label, asking }) => `server ${label} ${asking} inter 2s fall 3`, withWorker)}

# 200 for a pool that gets new clients, 404 for one that only keeps its sessions, and 503 for a silent one.
# Without a worker's word, a pool counts only while this cluster has a master, because it may be another cluster's.
frontend pool-judge
    mode http
    no log
    bind ${judge}${each((pool) => `http-request return status 200 if ${isAlive(pool)} { srv_is_up(pool-open/${pool.label}) }`, withWorker)}${each((pool) => `http-request return status 200 if ${isAlive(pool)} { nbsrv(verdict) ge 1 }${pool.asking === null ? '' : ' { nbsrv(pool-open) eq 0 }'}`)}${each((pool) => `http-request return status 404 if ${isAlive(pool)}`)}
    http-request return status 503

backend pool-verdict
    no log
    option httpchk HEAD /
    http-check send-state
    http-check disable-on-404${each(({ label }) => `server ${label} ${judge} check inter 500ms fastinter 50ms fall 3`)}

listen pool
    bind ${site.bind}
    # A request to cancel a query is a connection of its own, and must reach the same pool.
    balance first
    # At a start, every pool is up until its second verdict.
    tcp-request inspect-delay 700ms
    tcp-request content accept if { date(0,ms),sub(proc.started) ge 700 } || WAIT_END
    option httpchk
    http-check disable-on-404${each(({ label, server }) => `server ${label} ${server} ${site.silence} maxconn ${clientsPerPool} track pool-verdict/${label} on-marked-down shutdown-sessions`)}
    server wait 127.0.0.1:1 backup
`;
}
