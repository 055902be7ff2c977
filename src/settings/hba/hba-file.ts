/** One node's pg_hba.conf: reads it together with the server's view of it, and replaces it. */

import { readFile, realpath, stat } from 'node:fs/promises';
import type pg from 'pg';
import { type HbaFileRules, type HbaLocation, readFileRules } from '../../postgres/registry/hba.js';
import { mayKeepOwner } from '../../process/files/access.js';
import { rewriteFileAsync } from '../../process/files/durable-async.js';
import { bytesOfText, textOfBytes } from '../../process/raw-text.js';
import { accessProblems } from '../cluster/validate.js';
import { formatLocation, parseSharedRules, type Rule, ruleOfRow } from './rules.js';
import { maskRuleError } from './secrets.js';
import {
  findSharedBlock,
  findWorkersBlock,
  linesAboveShared,
  type SharedBlock,
  type Span,
} from './shared-block.js';

export interface HbaFile extends HbaFileRules {
  /** With symbolic links resolved. */
  readonly path: string;
  readonly text: string;
  readonly block: SharedBlock | null;
}

export async function readHbaFile(client: pg.Client, given: string): Promise<HbaFile> {
  const path = await realpath(given);
  const text = textOfBytes(await readFile(path));
  return { path, text, block: findSharedBlock(text), ...(await readFileRules(client)) };
}

const isIn = (span: Span | null, { included, line }: HbaLocation): boolean =>
  span !== null && included === null && line >= span.first && line <= span.last;

type Rows = HbaFile['rules'];
const rulesOf = (rows: Rows): readonly Rule[] => rows.map((row) => ruleOfRow(row, formatLocation(row)));

/** The node's rules outside the shared block, split at that block. */
function aroundBlock({ rules, block }: HbaFile): readonly [above: Rows, below: Rows] {
  const at = rules.findIndex((row) => row.included === null && row.line >= (block?.first ?? 0));
  const cut = at < 0 ? rules.length : at;
  return [rules.slice(0, cut), rules.slice(cut).filter((row) => !isIn(block, row))];
}

export function rulesNow(file: HbaFile): readonly Rule[] {
  const [above, below] = aroundBlock(file);
  return [...rulesOf(above), ...parseSharedRules(file.block?.text ?? ''), ...rulesOf(below)];
}

/** The rules that the file would have with `text` as its shared rules. */
export function rulesWith(file: HbaFile, text: string): readonly Rule[] {
  const own = aroundBlock(file).flat();
  const top = { first: 1, last: linesAboveShared(file.text) };
  const [above, below] = [own.filter((row) => isIn(top, row)), own.filter((row) => !isIn(top, row))];
  return [...rulesOf(above), ...parseSharedRules(text), ...rulesOf(below)];
}

/** The place of the first line of the node's own that was put above the shared rules, or null. */
export function overridingLocation(file: HbaFile): string | null {
  const workers = findWorkersBlock(file.text);
  const row = aroundBlock(file)[0].find((one) => !isIn(workers, one));
  return row === undefined ? null : formatLocation(row);
}

/** Why no shared rules can be put in force on this node. */
export async function fileProblems({ path, errors, block }: HbaFile): Promise<readonly string[]> {
  const owner = mayKeepOwner(await stat(path))
    ? []
    : [`the worker cannot replace ${path} and keep its owner; give the file to the server's user and group`];
  return [
    ...errors
      .filter((one) => !isIn(block, one))
      .map(
        (one) => `the server cannot reload, because of ${formatLocation(one)}: ${maskRuleError(one.error)}`,
      ),
    ...(await accessProblems(path)),
    ...owner,
  ];
}

/** Replaces the file, and restores it if pg_hba_file_rules then shows an error. Throws in that case. */
export async function replaceHbaFile(
  client: pg.Client,
  { path, text }: HbaFile,
  next: string,
): Promise<void> {
  if (textOfBytes(await readFile(path)) !== text) throw new Error(`${path} was edited during the check`);
  await rewriteFileAsync(path, bytesOfText(next));
  const [first] = (await readFileRules(client)).errors;
  if (first === undefined) return;
  await rewriteFileAsync(path, bytesOfText(text));
  throw new Error(`the server would not load ${formatLocation(first)}: ${maskRuleError(first.error)}`);
}
