/** Requests with the token that a node's worker keeps. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { tokenFileName } from '../../src/http/token.js';
import { until } from '../../src/testbed/until.js';

export function tokenIn(dataDirectory: string): Promise<string> {
  return until('the node has the HTTP token', () =>
    readFileSync(join(dataDirectory, tokenFileName), 'utf8').trim(),
  );
}

export function fetchWith(token: string, url: string): Promise<Response> {
  return fetch(url, { headers: { authorization: `Bearer ${token}` } });
}
