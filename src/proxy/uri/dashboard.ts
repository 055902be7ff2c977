/** `pgkeeper uri --dashboard`: the dashboard's link and the job for Prometheus, both with the HTTP token. */

import type { Session } from '../../cluster/connection/session.js';
import { sqlFailure } from '../../cluster/connection/sql-failure.js';
import { answered, type NodePoll, pollWithReplicas } from '../../cluster/polls/cluster-poll.js';
import { listenerUrlOf } from '../../cluster/polls/listener-url.js';
import { hasListener, readToken, tokenFileOf } from '../../cluster/polls/listeners.js';
import { addressOf } from '../../core/detection/suspicion.js';
import { linkWithToken, requireTokenCommand, tokenFileName } from '../../http/token.js';
import { readUntil } from '../../poll-until.js';
import { parseListenAddress } from '../../settings/http.js';
import { refused, wrongUsage } from '../../terminal/exit-codes.js';
import { print, printJson, printStderr } from '../../terminal/output.js';

/** A worker that has just started makes the token within this time. */
const tokenWaitMs = 5000;

/** `via` is the address at which the browser reaches a listener, such as a forwarded port. */
export async function printDashboard(session: Session, via: string | null, isJson: boolean): Promise<void> {
  if (via !== null && parseListenAddress(via)?.host == null)
    throw wrongUsage(`--dashboard "${via}": give HOST:PORT, such as localhost:8008, or no value`);
  const cluster = await pollWithReplicas(session);
  const servers = [...(cluster?.nodes ?? []), ...(cluster?.replicas ?? [])].filter(
    ({ voter }) => voter.kind !== 'witness',
  );
  const listening = servers.filter(hasListener);
  const first = listening.find(({ voter }) => voter.name === cluster?.registry.master) ?? listening[0];
  if (first === undefined)
    throw refused('no node has an HTTP listener', [
      "Turn it on: pgkeeper set pg_keeper.http_listen='*:8008'",
    ]);
  const token = await tokenOf(first);
  const urls = servers
    .filter((node) => answered(node) === null || hasListener(node))
    .map((node) => urlOf(node, first));
  const { protocol, host } = urlOf(first, first);
  const dashboard = linkWithToken(`${protocol}//${via?.trim() ?? host}/ui`, token);
  const targets = urls.map((url) => url.host);
  const isRequired = listening.every((node) => tokenFileOf(node) !== null);
  if (isJson) printJson({ dashboard, token, targets, required: isRequired });
  else print([`Dashboard: ${dashboard}`, '', ...prometheusLines(protocol, token, targets)].join('\n'));
  if (!isRequired)
    printStderr(
      `warning: the HTTP port still answers without this token. When Prometheus has it, run: ${requireTokenCommand}`,
    );
}

async function tokenOf(node: NodePoll): Promise<string> {
  const { name } = node.voter;
  const file = tokenFileOf(node) ?? tokenFileName;
  const token = await readUntil(
    { everyMs: 500, timeoutMs: tokenWaitMs },
    () => readToken(node),
    (found) => found !== null,
  ).catch((error: unknown) => {
    throw sqlFailure(error);
  });
  if (token !== null) return token;
  throw refused(`${name} has no HTTP token in ${file}`, [
    file === tokenFileName
      ? "The master's worker makes it, from release 0.10.0 on. Upgrade or start that worker."
      : `Put one there, or use the cluster's own: ${requireTokenCommand}`,
  ]);
}

/** A node that does not answer is expected to listen like `usual`. A loopback address serves its own host only. */
function urlOf(node: NodePoll, usual: NodePoll): URL {
  const known = listenerUrlOf(node, '');
  if (known !== null) return new URL(known);
  const settings = (answered(node) ?? answered(usual))?.keeperSettings;
  const listen = parseListenAddress(settings?.['http_listen'] ?? '');
  const host = (answered(node) === null ? addressOf(node.voter.conninfo)?.host : listen?.host) ?? 'localhost';
  const scheme = settings?.['http_cert_file'] ? 'https' : 'http';
  const plain = /^[\w.:-]+$/.test(host) ? host : 'localhost';
  return new URL(`${scheme}://${plain.includes(':') ? `[${plain}]` : plain}:${listen?.port}`);
}

/** JSON's strings are valid in YAML. */
function prometheusLines(protocol: string, token: string, targets: readonly string[]): readonly string[] {
  return [
    'For scrape_configs in prometheus.yml:',
    '  - job_name: pgkeeper',
    ...(protocol === 'https:' ? ['    scheme: https'] : []),
    '    authorization:',
    `      credentials: ${JSON.stringify(token)}`,
    '    static_configs:',
    `      - targets: [${targets.map((one) => JSON.stringify(one)).join(', ')}]`,
  ];
}
