/**
 * `pgkeeper add-node`, `del-node`, `add-witness` and `del-witness`. Each calls the registry's function, and
 * then waits until the master's worker has changed the voters. Only then does the node or witness gain or
 * lose its vote.
 */

import type pg from 'pg';
import { callSqlFunction } from '../../../cluster/connection/call.js';
import { conninfoOf } from '../../../cluster/connection/connection-options.js';
import type { Session } from '../../../cluster/connection/session.js';
import { sqlFailure } from '../../../cluster/connection/sql-failure.js';
import { onMaster } from '../../../cluster/polls/on-master.js';
import { refuseUnknownServer } from '../../../cluster/requests/known-version.js';
import {
  checkNewServer,
  finish,
  type NodeOptions,
  otherKindHint,
  showNotices,
  type VoterKind,
  warnOfLeftSlots,
  warnOfMissingPermit,
} from '../../../cluster/requests/membership.js';
import { waitForVote } from '../../../cluster/requests/vote-wait.js';
import { addVoter } from '../../../cluster/requests/zones.js';
import { warnAfterRemoval } from '../../../diagnosis/after-removal.js';
import { localPlatform } from '../../../process/platform.js';
import { type ExitCode, wrongUsage } from '../../../terminal/exit-codes.js';
import { printStderr } from '../../../terminal/output.js';
import { parseTimeout } from '../../../terminal/timeout-option.js';
import { checkZone } from '../../../terminal/zone-option.js';
import { staleProxyAdvice } from '../../../text/proxy-advice.js';
import { type PasswordOptions, registerWithPrompt, withPasswordOfFile } from './new-voter-password.js';

export async function runAdd(
  kind: VoterKind,
  name: string,
  given: string,
  options: NodeOptions & PasswordOptions & { readonly zone?: string },
): Promise<ExitCode> {
  checkNewServer(kind, name, given);
  checkZone('--zone', options.zone);
  const conninfo = withPasswordOfFile(given, options);
  const timeoutMs = parseTimeout(options);
  const add = async (session: Session): Promise<ExitCode> => {
    const { client } = session;
    await refuseUnknownServer(client, 'the master');
    showNotices(client);
    await registerWithPrompt(client, name, conninfo, options, (whole) =>
      addVoter(client, kind, { name, zone: options.zone }, whole),
    );
    const waited = options.wait ? await waitForVote(client, name, true, timeoutMs) : 'not-waited';
    const code = finish({ node: name, registered: true, voting: waited === 'done' }, waited, options);
    await warnOfMissingPermit(session);
    return code;
  };
  // A new standby is not registered yet. add_node refuses a server that does not stream from the master.
  return onMaster(conninfoOf(options), add, { allowsUnregistered: kind === 'node' });
}

export interface DelNodeOptions extends NodeOptions {
  readonly seqno?: string;
}

export async function runDelNode(name: string | undefined, options: DelNodeOptions): Promise<ExitCode> {
  if ((name === undefined) === (options.seqno === undefined))
    throw wrongUsage('give the name of the node, or its number with --seqno');
  if (options.seqno !== undefined && !/^\d{1,9}$/.test(options.seqno))
    throw wrongUsage(`--seqno ${options.seqno}: not a number`);
  const timeoutMs = parseTimeout(options);
  return onMaster(conninfoOf(options), async (session) => {
    const { client } = session;
    const node = name ?? (await nameOf(client, Number(options.seqno)));
    const removed =
      node !== undefined &&
      (await callSqlFunction(client, 'select pgkeeper.del_node($1::text) as done', [node]));
    if (!removed || node === undefined) {
      const wanted = name ?? `seqno ${options.seqno}`;
      throw wrongUsage(`no node is registered as ${wanted}`, [await otherKindHint(client, node)]);
    }
    const waited = options.wait ? await waitForVote(client, node, false, timeoutMs) : 'not-waited';
    const code = finish({ node, registered: false, voting: waited !== 'done' }, waited, options);
    await warnAfterRemoval(session);
    await warnOfLeftSlots(session, node);
    if (options.json !== true && (await mayHaveProxy(client)))
      printStderr(staleProxyAdvice(`the removal of ${node}`));
    return code;
  });
}

/** HAProxy needs the listener. Containers bring their own proxy. */
async function mayHaveProxy(client: pg.Client): Promise<boolean> {
  const sql = "select where current_setting('pg_keeper.http_listen', true) <> ''";
  // The node is removed, so a failure here does not fail the command.
  const found = await client.query(sql).catch(() => null);
  return localPlatform() !== 'run' && found?.rowCount === 1;
}

export async function runDelWitness(name: string, options: NodeOptions): Promise<ExitCode> {
  const timeoutMs = parseTimeout(options);
  return onMaster(conninfoOf(options), async (session) => {
    const { client } = session;
    if (!(await callSqlFunction(client, 'select pgkeeper.del_witness($1) as done', [name])))
      throw wrongUsage(`no witness is registered as ${name}`, [await otherKindHint(client, name)]);
    const waited = options.wait ? await waitForVote(client, name, false, timeoutMs) : 'not-waited';
    const code = finish({ node: name, registered: false, voting: waited !== 'done' }, waited, options);
    await warnAfterRemoval(session);
    const { rows } = await client.query<{ id: string }>(
      'select system_identifier::text as id from pg_control_system()',
    );
    printStderr(
      `the witness still has a copy of the conninfos; to remove it, run there: DELETE FROM pgkeeper_witness.kept WHERE system_identifier = '${rows[0]?.id}'`,
    );
    return code;
  });
}

async function nameOf(client: pg.Client, seqno: number): Promise<string | undefined> {
  try {
    const { rows } = await client.query<{ name: string }>(
      'select name from pgkeeper.node_info where seqno = $1',
      [seqno],
    );
    return rows[0]?.name;
  } catch (error) {
    throw sqlFailure(error);
  }
}
