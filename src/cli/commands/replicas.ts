/**
 * `pgkeeper add-replica`, `del-replica`, `set-upstream`, `make-node` and `make-replica`. Each calls the
 * registry's function. The conversions then wait until the master's worker has changed the voters.
 */

import { callSqlFunction } from '../../cluster/connection/call.js';
import { type ConnectionOptions, conninfoOf } from '../../cluster/connection/connection-options.js';
import { onMaster } from '../../cluster/polls/on-master.js';
import { refuseUnknownServer } from '../../cluster/requests/known-version.js';
import {
  checkNewServer,
  finish,
  type NodeOptions,
  otherKindHint,
  showNotices,
  warnOfLeftSlots,
  warnOfMissingPermit,
} from '../../cluster/requests/membership.js';
import { waitForVote } from '../../cluster/requests/vote-wait.js';
import { warnAfterRemoval } from '../../diagnosis/after-removal.js';
import { type ExitCode, exitCodes, wrongUsage } from '../../terminal/exit-codes.js';
import { printJson, printStderr } from '../../terminal/output.js';
import { parseTimeout } from '../../terminal/timeout-option.js';
import { staleProxyAdvice } from '../../text/proxy-advice.js';

export interface ReplicaOptions extends ConnectionOptions {
  readonly json?: boolean;
  readonly upstream?: string;
  readonly master?: boolean;
}

export async function runAddReplica(
  name: string,
  conninfo: string,
  options: ReplicaOptions,
): Promise<ExitCode> {
  checkNewServer('replica', name, conninfo);
  const upstream = options.upstream ?? null;
  await onMaster(
    conninfoOf(options),
    async ({ client }) => {
      await refuseUnknownServer(client, 'the master');
      showNotices(client);
      return callSqlFunction(client, 'select pgkeeper.add_replica($1, $2, $3) as done', [
        name,
        conninfo,
        upstream,
      ]);
    },
    { allowsUnregistered: true },
  );
  if (options.json === true) printJson({ replica: name, registered: true, upstream });
  printStderr(`${name} is registered as a replica of ${upstream ?? 'the master'}`);
  return exitCodes.done;
}

export async function runDelReplica(name: string, options: ReplicaOptions): Promise<ExitCode> {
  await onMaster(conninfoOf(options), async ({ client }) => {
    if (await callSqlFunction(client, 'select pgkeeper.del_replica($1) as done', [name])) return;
    throw wrongUsage(`no replica is registered as ${name}`, [await otherKindHint(client, name)]);
  });
  if (options.json === true) printJson({ replica: name, registered: false });
  printStderr(`${name} is removed; its server keeps running`);
  return exitCodes.done;
}

export async function runSetUpstream(
  name: string,
  wanted: string | undefined,
  options: ReplicaOptions,
): Promise<ExitCode> {
  if ((wanted === undefined) !== (options.master === true))
    throw wrongUsage('give either the name of the upstream or --master');
  const upstream = wanted ?? null;
  const changed = await onMaster(conninfoOf(options), ({ client }) =>
    callSqlFunction(client, 'select pgkeeper.set_upstream($1, $2) as done', [name, upstream]),
  );
  if (options.json === true) printJson({ replica: name, upstream, changed });
  printStderr(`the upstream of ${name} is ${upstream ?? 'the master'}${changed ? '' : ', as before'}`);
  return exitCodes.done;
}

export function runMakeNode(name: string, options: NodeOptions): Promise<ExitCode> {
  const timeoutMs = parseTimeout(options);
  return onMaster(conninfoOf(options), async (session) => {
    const { client } = session;
    await refuseUnknownServer(client, 'the master');
    showNotices(client);
    await callSqlFunction(client, 'select pgkeeper.make_node($1) as done', [name]);
    const waited = options.wait ? await waitForVote(client, name, true, timeoutMs) : 'not-waited';
    if (options.json !== true) printStderr(staleProxyAdvice(name));
    await warnOfMissingPermit(session);
    return finish({ node: name, registered: true, voting: waited === 'done' }, waited, options, 'a node');
  });
}

export function runMakeReplica(name: string, options: NodeOptions & ReplicaOptions): Promise<ExitCode> {
  const timeoutMs = parseTimeout(options);
  return onMaster(conninfoOf(options), async (session) => {
    const { client } = session;
    await callSqlFunction(client, 'select pgkeeper.make_replica($1, $2) as done', [
      name,
      options.upstream ?? null,
    ]);
    const waited = options.wait ? await waitForVote(client, name, false, timeoutMs) : 'not-waited';
    const code = finish(
      { node: name, registered: false, voting: waited !== 'done' },
      waited,
      options,
      'a replica',
    );
    await warnAfterRemoval(session);
    await warnOfLeftSlots(session, name);
    return code;
  });
}
