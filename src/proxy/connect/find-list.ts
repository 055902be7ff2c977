/** Asks workers for the list of nodes, until the master has answered. */

import { randomUUID } from 'node:crypto';
import * as http from 'node:http';
import * as https from 'node:https';
import { isSigned, signatureOf } from '../../http/token.js';
import { CommandFailure, exitCodes } from '../../terminal/exit-codes.js';
import { messageOf } from '../../text/error-text.js';
import { endpointText, type ProxyNode } from '../files/haproxy-cfg.js';
import {
  answerText,
  isNodeList,
  type NodeList,
  nodeListPath,
  requestText,
  signatureHeader,
} from './node-list.js';

export type Listener = ProxyNode['listener'];

export interface Search {
  /** The master's list. Without one, that of the standby with the newest epoch. */
  readonly list: NodeList | null;
  /** One line for each address that gave no list. */
  readonly failures: readonly string[];
}

const connectTimeoutMs = 2000;
/** A worker may first poll the servers, and wait for a lost one. */
const answerTimeoutMs = 15_000;
const maxBodyLength = 1_000_000;

/** A standby's list only says where else to ask. `whyNot` refuses a list. Never rejects. */
export async function findList(
  listeners: readonly Listener[],
  tokenDigest: Buffer,
  whyNot: (list: NodeList) => string | null = () => null,
): Promise<Search> {
  const [asked, ofStandbys, failures] = [new Set<string>(), [] as NodeList[], [] as string[]];
  const done = new AbortController();
  const askAll = (all: readonly Listener[]): Promise<NodeList> =>
    Promise.any(all.filter((one) => !asked.has(endpointText(one))).map(ask));
  const ask = async (listener: Listener): Promise<NodeList> => {
    asked.add(endpointText(listener));
    const list = await fetchList(listener, tokenDigest, done.signal)
      .then((found) => {
        const why = whyNot(found);
        return why === null ? found : Promise.reject(new Error(why));
      })
      .catch((error: unknown) => {
        if (!done.signal.aborted) failures.push(`${endpointText(listener)}: ${messageOf(error)}`);
        throw error;
      });
    if (list.isMaster) return list;
    ofStandbys.push(list);
    return askAll(list.nodes.map((node) => node.listener));
  };
  const list = await askAll(listeners).catch(() => ofStandbys.sort((a, b) => b.epoch - a.epoch)[0] ?? null);
  done.abort();
  return { list, failures };
}

export function noListFailure({ failures }: Search): CommandFailure {
  return new CommandFailure(exitCodes.cannotConnect, 'no host has given the list of nodes', [
    ...failures,
    'On a node, pgkeeper uri --dashboard prints the token and the port. This host must reach that port, usually 8008.',
  ]);
}

async function fetchList(listener: Listener, tokenDigest: Buffer, signal: AbortSignal): Promise<NodeList> {
  const nonce = randomUUID();
  const path = `${nodeListPath}?nonce=${nonce}&signature=${signatureOf(tokenDigest, requestText(nonce))}`;
  // The user gives no scheme, and the cluster may turn TLS on at any time. The signatures protect both kinds.
  const { status, signature, body } = await get(listener, path, signal).catch(
    (error: NodeJS.ErrnoException) =>
      /^(ECONNRESET|EPROTO)$/.test(error.code ?? '')
        ? get({ ...listener, hasTls: !listener.hasTls }, path, signal)
        : Promise.reject(error),
  );
  if (status === 404) throw new Error('it is no pgkeeper worker of release 0.10.0 or newer');
  if (status !== 200)
    throw new Error(
      body
        .trim()
        .replace(/[^ -~]/g, ' ')
        .slice(0, 300) || `status ${status}`,
    );
  if (!isSigned(tokenDigest, answerText(nonce, body), signature))
    throw new Error('its answer is not signed with the token');
  const list: unknown = JSON.parse(body);
  if (!isNodeList(list)) throw new Error('its answer is no list of nodes');
  return list;
}

function get(
  { host, port, hasTls }: Listener,
  path: string,
  signal: AbortSignal,
): Promise<{ readonly status: number; readonly signature: string; readonly body: string }> {
  return new Promise((resolve, reject) => {
    const options = { host, port, path, signal, agent: false, rejectUnauthorized: false };
    const request = (hasTls ? https : http).get(options, (response) => {
      let body = '';
      response.setEncoding('utf8').on('data', (text: string) => {
        body += text;
        if (body.length > maxBodyLength) request.destroy(new Error('its answer is too long'));
      });
      const [status, signature] = [response.statusCode ?? 0, String(response.headers[signatureHeader])];
      response.on('error', reject).on('end', () => resolve({ status, signature, body }));
    });
    const giveUpAfter = (ms: number): NodeJS.Timeout =>
      setTimeout(() => request.destroy(new Error(`no answer within ${ms / 1000} s`)), ms);
    const timers = [giveUpAfter(connectTimeoutMs), giveUpAfter(answerTimeoutMs)];
    request.once('socket', (socket) => socket.once('connect', () => clearTimeout(timers[0])));
    request.on('error', reject).once('close', () => timers.forEach(clearTimeout));
  });
}
