/**
 * Reads the head of a request, and writes an answer. Node's server is stricter than Patroni's, whose checks end lines with a bare line
 * feed, or leave out the path's first slash. It also costs a role check more than all the rest.
 */
import { STATUS_CODES, validateHeaderValue } from 'node:http';
import type { Answer } from './route.js';

export interface Request {
  readonly method: string;
  readonly path: string;
  readonly query: string;
  readonly authorization: string | undefined;
  /** HAProxy's `http-check send-state`. */
  readonly serverState: string | undefined;
}

/** No two neighbouring parts may match the same characters, or a long bad line would keep the worker busy for minutes. */
const requestLine = /^([A-Z]+)[ \t]+(\S+)(?:[ \t]+HTTP\/\d\.\d)?[ \t]*(?:\r?\n|$)/;
/** It matches every text at the first try. */
const pathAndQuery = /^(?:https?:\/\/[^/?#]*)?([^?#;]*)[^?#]*(?:\?([^#]*))?/i;

/** Null if the first line is no request. In a path, several slashes count as one, and a last one as none. */
export function parseHead(head: string): Request | null {
  const [, method, target = ''] = requestLine.exec(head.trim()) ?? [];
  if (method === undefined) return null;
  const [, path = '', query = ''] = pathAndQuery.exec(target) ?? [];
  return {
    method,
    path: `/${path.split('/').filter(Boolean).join('/')}`,
    query: query.replace(/[^!-~]/g, (byte) => `%${byte.charCodeAt(0).toString(16).padStart(2, '0')}`),
    authorization: /^authorization:(.*)/im.exec(head)?.[1]?.trim(),
    serverState: /^x-haproxy-server-state:(.*)/im.exec(head)?.[1]?.trim(),
  };
}

/** Throws if a header has a character that would end its line. */
export function formatAnswer({ status, headers, body }: Answer, method = 'GET'): Buffer {
  const all = {
    'cache-control': 'no-store',
    'x-content-type-options': 'nosniff',
    ...headers,
    'content-length': String(Buffer.byteLength(body)),
    connection: 'close',
  };
  let head = `HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n`;
  for (const [name, value] of Object.entries(all)) {
    validateHeaderValue(name, value);
    head += `${name}: ${value}\r\n`;
  }
  const bytes = Buffer.from(`${head}\r\n`, 'latin1');
  return method === 'HEAD' ? bytes : Buffer.concat([bytes, Buffer.from(body)]);
}
