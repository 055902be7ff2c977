/**
 * Keeps the addresses of the cluster's nodes in a file in the data directory. A worker needs them if its
 * predecessor died during a rewind or a copy, which leaves no readable registry. Rewinds and copies preserve
 * the file. Only its owner may read it, because it holds passwords, as the registry does.
 */

import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { replicationConninfo } from '../core/detection/replication-host.js';
import { chooseCopySource } from '../core/history/copy-source.js';
import type { Voter } from '../core/model/types.js';
import { queryWithTimeout, withClient } from '../postgres/client/connect.js';
import { forgetBoot, isBootRemembered, rememberBoot } from './boot-mark.js';
import { replaceFile } from './files/durable.js';
import { readFileOrEmpty } from './read-file-or-empty.js';

export interface KnownNode {
  readonly name: string;
  readonly conninfo: string;
  readonly replicationHost?: string;
}

const askTimeoutMs = 5000;

function pathOf(dataDirectory: string): string {
  return join(dataDirectory, 'pgkeeper.nodes');
}

function fileText(nodes: readonly KnownNode[]): string {
  return `${JSON.stringify(nodes.map(({ name, conninfo, replicationHost }) => ({ name, conninfo, replicationHost })))}\n`;
}

/** Whether rememberNodes would change nothing. Reads only. */
export function isRemembered(
  dataDirectory: string,
  nodes: readonly KnownNode[],
  isKept: boolean | null,
): boolean {
  if (isKept !== null && !isBootRemembered(dataDirectory, isKept)) return false;
  return nodes.length === 0 || readFileOrEmpty(pathOf(dataDirectory)) === fileText(nodes);
}

/**
 * Stores the nodes if they have changed. `isKept` says whether a reboot may fence this server (null:
 * unknown). Never throws: the files only help in a recovery, and must not cause a failure themselves.
 */
export function rememberNodes(
  dataDirectory: string,
  nodes: readonly KnownNode[],
  isKept: boolean | null,
): void {
  const text = fileText(nodes);
  try {
    if (isKept === true) rememberBoot(dataDirectory);
    if (isKept === false) forgetBoot(dataDirectory);
    if (nodes.length === 0 || readFileOrEmpty(pathOf(dataDirectory)) === text) return;
    replaceFile(pathOf(dataDirectory), text);
  } catch {
    // The disk is full or the data are being replaced. The next change tries again.
  }
}

export function knownNodes(dataDirectory: string): readonly KnownNode[] {
  return parseNodes(readFileOrEmpty(pathOf(dataDirectory)));
}

/** For use beside a live master, whose disk may hang. */
export function readKnownNodes(dataDirectory: string): Promise<readonly KnownNode[]> {
  return readFile(pathOf(dataDirectory), 'utf8').then(parseNodes, () => []);
}

function parseNodes(text: string): readonly KnownNode[] {
  try {
    const found: unknown = JSON.parse(text);
    return Array.isArray(found) ? (found as KnownNode[]) : [];
  } catch {
    return [];
  }
}

export interface FoundMaster extends KnownNode {
  readonly epoch: number;
  /** The conninfo for a rewind or copy. */
  readonly source: string;
}

interface Answer extends FoundMaster {
  readonly isMaster: boolean;
}

export class NoMasterFound extends Error {}

/** Asks the other nodes for the master of `minEpoch` or a later epoch. Throws NoMasterFound if there is none. */
export async function findMaster(
  nodes: readonly KnownNode[],
  self: string,
  minEpoch = 0,
): Promise<FoundMaster> {
  const others = nodes.filter(({ name }) => name !== self);
  const answers = (await Promise.all(others.map(ask))).filter((answer) => answer !== null);
  const master = chooseCopySource(nodes.length, answers, minEpoch);
  if (typeof master === 'string') throw new NoMasterFound(master);
  return master;
}

async function ask({ name, conninfo }: KnownNode): Promise<Answer | null> {
  try {
    return await withClient(
      conninfo,
      {
        applicationName: 'pgkeeper rejoin',
        connectTimeoutMs: askTimeoutMs,
      },
      async (client) => {
        const { rows } = await queryWithTimeout(
          client,
          `select not pg_is_in_recovery() and master = $1 as is_master, epoch::text,
            (select n from jsonb_array_elements(nodes) n where n ->> 'name' = $1) as node from pgkeeper.cluster_state`,
          [name],
          askTimeoutMs,
        );
        const row = rows[0] as
          | { readonly is_master: boolean | null; readonly epoch: string; readonly node: Voter | null }
          | undefined;
        if (row === undefined) return null;
        const source = replicationConninfo({ ...row.node, conninfo });
        return { name, conninfo, source, isMaster: row.is_master === true, epoch: Number(row.epoch) };
      },
    );
  } catch {
    return null;
  }
}
