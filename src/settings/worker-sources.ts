/** Passes the sources of a worker's settings to a child process. They may have a password, so they are no arguments. */
import { resolve } from 'node:path';
import type { LoadRequest } from './load.js';

const variable = 'SOURCES_OF_PGKEEPER_WORKER';
const loadTimeoutMs = 5000;

export function sourcesEnvironment({
  configFile,
  flags,
}: Pick<LoadRequest, 'configFile' | 'flags'>): Readonly<Record<string, string>> {
  return { [variable]: JSON.stringify({ configFile: configFile && resolve(configFile), flags }) };
}

/** Null unless a worker has started this process. */
export function inheritedRequest(): LoadRequest | null {
  const text = process.env[variable];
  return text === undefined ? null : { ...JSON.parse(text), env: process.env, timeoutMs: loadTimeoutMs };
}
