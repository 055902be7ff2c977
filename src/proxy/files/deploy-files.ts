/** The files in deploy/ that repeat HAProxy's rules or a pool's defaults. scripts/proxy-files.mjs writes them. Pure. */

import { haproxyCfg, haproxyRules, type RuleSite, siteOfNodes } from './haproxy-cfg.js';
import { entryBind, ofWorkers, poolEntryHost, poolShare, sessionsPerPool } from './pool-limits.js';

const generated = 'Generated from src/proxy by `node scripts/proxy-files.mjs`.';
const times = { failoverMs: 15_000, checkMs: 100 };
const judge = 'abns@pgkeeper-judge';
const three = [1, 2, 3];
/** PostgreSQL's defaults. */
const [maxConnections, ofSuperusers] = [100, 3];

const poolEntry = (port: number): string => `
.if defined(POOL_SESSIONS)
    # The pool connects here, because PgBouncer cannot limit the sum of its sessions. Further logins wait in the queue.
    ${entryBind(poolEntryHost, port, `"\${POOL_SESSIONS}"`)}
.endif`;

function example(): string {
  return haproxyCfg({
    ...times,
    heading: [
      generated,
      'HAProxy for a pgkeeper cluster. Port 5000 leads to the master, port 5001 to the standbys.',
      '`pgkeeper proxy-config` writes this file with the addresses of your nodes. See docs/clients.md.',
    ],
    bind: '',
    writePort: 5000,
    readPort: 5001,
    nodes: three.map((number) => ({
      name: `n${number}`,
      server: { host: `10.0.0.${number}`, port: 5432 },
      listener: { host: `10.0.0.${number}`, port: 8008, hasTls: false },
    })),
  });
}

function forCompose(): string {
  const nodes = three.map((number) => ({
    label: `n${number}`,
    number: String(number),
    server: `n${number}:5432`,
    asking: `n${number}:8008 check`,
  }));
  const bind = (port: number): string => `bind "\${ANY_ADDRESS}:${port}" v4v6`;
  const rules = haproxyRules({
    ...times,
    ...siteOfNodes(nodes),
    name: 'compose',
    listed: nodes.map(({ server }) => server).join(),
    judge,
    maxConnections: '4000',
    afterDefaultServer: ' resolvers containers resolve-prefer ipv4 init-addr none',
    writeBind: bind(5432) + poolEntry(5432),
    readBind: bind(5433),
    balance: `"\${READ_BALANCE-leastconn}"`,
    readOptions: ' resolve-opts allow-dup-ip',
  });
  return `# ${generated}
# HAProxy for compose.yaml. Port 5432 leads to the master, 5433 to the standbys, and 8008 to the dashboard.
# The script \`proxy\` sets ANY_ADDRESS to :: if the kernel has IPv6. Without it, HAProxy listens only on IPv4.
# The script \`pool\` sets it to 127.0.0.1.

global
    # More than the ports take together, so that clients cannot keep the judge from answering.
    maxconn 8300
    nbthread 2
    max-spread-checks 1ms

# A container may get another address at each start, and has no name while it is stopped.
resolvers containers
    parse-resolv-conf
    timeout resolve 500ms
    timeout retry 500ms
    # Another node may get the address of a stopped one, so forget it soon.
    # A silent name server changes nothing for 30 s.
    hold nx 2s
    hold other 2s
    hold refused 2s
    hold timeout 30s

${rules}
listen dashboard
    ${bind(8008)}
    maxconn 200
    balance first
    option httpchk HEAD /health
    http-check expect status 200
${nodes.map(({ label, asking }) => `    server ${label} ${asking} inter 1s\n`).join('')}`;
}

function composePoolDefaults(): string {
  const available = maxConnections - ofSuperusers - (ofWorkers.perNode * three.length + ofWorkers.more);
  return `# ${generated}
# HAProxy and run-pool both read this. The default suits three nodes with max_connections = ${maxConnections}.
export POOL_SESSIONS=\${POOL_SESSIONS:-${sessionsPerPool({ available }, 1)}}
`;
}

/** Only Helm knows the nodes, so the template repeats the lines. */
function forChart(): string {
  const address = '{{ get $addresses . }}';
  const node = {
    label: '{{ . }}',
    number: '{{ add1 $i }}',
    server: `${address}:5432`,
    asking: `${address}:8008 check`,
  };
  const repeat: RuleSite['forReaders'] = (text) => `{{- range $i, $_ := $nodes }}\n${text(node)}\n{{- end }}`;
  const joinLabels: RuleSite['joinLabels'] = (before, after) =>
    `${before}{{ join "${after},${before}" $nodes }}${after}`;
  const rules = haproxyRules({
    ...times,
    name: 'chart',
    listed: joinLabels('', ':5432'),
    joinLabels,
    forCandidates: repeat,
    forReaders: repeat,
    judge,
    judgeLines: '\n    maxconn 50',
    maxConnections: '{{ int .Values.proxy.maxConnections }}',
    afterDefaultServer: '',
    writeBind: `{{ include "pgkeeper.bind" 5000 }}${poolEntry(5000)}`,
    readBind: '{{ include "pgkeeper.bind" 5001 }}',
    balance: '{{ .Values.proxy.readBalance | default "leastconn" }}',
  });
  return `{{/* ${generated} */}}

{{/* The sessions of each pool. As on hosts, the superusers, the workers and the write port keep their connections. */}}
{{- define "pgkeeper.poolShare" -}}
{{- $connections := merge (dict) (.Values.settings | default dict) (dict "max_connections" ${maxConnections} "superuser_reserved_connections" ${ofSuperusers}) -}}
{{- $available := sub $connections.max_connections (add $connections.superuser_reserved_connections $connections.reserved_connections (mul ${ofWorkers.perNode} .Values.replicas) ${ofWorkers.more}) -}}
{{- max ${poolShare.min} (sub (div (mul ${poolShare.tenths} $available) (mul 10 .Values.pooler.replicas)) ${poolShare.lookups}) -}}
{{- end -}}

{{/* Takes a dictionary with Values, and with the addresses of the nodes by their names. */}}
{{- define "pgkeeper.haproxyRules" -}}
{{- $addresses := .addresses -}}
{{- $nodes := keys $addresses | sortAlpha -}}
${rules}{{- end -}}
`;
}

/** By their paths in deploy/. */
export function deployFiles(): ReadonlyMap<string, string> {
  return new Map([
    ['haproxy.cfg', example()],
    ['container/haproxy.cfg', forCompose()],
    ['container/pool-defaults.bash', composePoolDefaults()],
    ['helm/pgkeeper/templates/_proxy-rules.tpl', forChart()],
  ]);
}
