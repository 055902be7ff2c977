/**
 * `pgkeeper join`: shows `status` and the problems of `check`. They run as child processes, because each gives up
 * root's rights for good.
 */
import { spawnSync } from 'node:child_process';
import { withKeywords } from '../../core/formats/conninfo.js';
import { parseTarget } from '../../postgres/client/connect.js';
import { localConninfo } from '../../process/data-directory.js';
import { printStderr } from '../../terminal/output.js';
import { runtimePath } from '../../terminal/runtime-path.js';
import { oneLine } from '../../text/one-line.js';
import { directoryAt } from '../node/local-server.js';
import type { PreparedJoin } from './preparation.js';

/** An element of `findings` in the JSON of `check`. */
export interface CheckFinding {
  readonly level: string;
  readonly node: string | null;
  readonly text: string;
  readonly mend: string | null;
}

interface Output {
  readonly stdout: string;
  readonly stderr: string;
}

function run({ server, conninfo }: PreparedJoin, args: readonly string[]): Output {
  const { dataDirectory, timeoutMs } = server;
  const login = withKeywords(localConninfo(directoryAt(dataDirectory)), {
    dbname: parseTarget(conninfo).database,
  });
  // The operator's variables were meant for --from.
  const variables = Object.entries(process.env).filter(([name]) => !/^PG(?!KEEPER_)/.test(name));
  const result = spawnSync(runtimePath(), [process.argv[1] ?? '', ...args, '-w', '-d', login], {
    env: { ...Object.fromEntries(variables), PGDATA: dataDirectory },
    stdio: ['ignore', 'pipe', 'pipe'],
    encoding: 'utf8',
    timeout: timeoutMs,
  });
  return { stdout: result.stdout ?? '', stderr: result.error?.message ?? result.stderr };
}

/** Null if `check` gave no result. That is no failure of the join. */
export function findProblems(ready: PreparedJoin): readonly CheckFinding[] | null {
  const { stdout, stderr } = run(ready, ['check', '--json']);
  try {
    const { findings } = JSON.parse(stdout) as { readonly findings: readonly CheckFinding[] };
    return findings.filter(({ level }) => level === 'problem');
  } catch {
    printStderr(`warning: pgkeeper check gave no result: ${oneLine(stderr)}`);
    return null;
  }
}

/** Everything goes to stderr, like the rest of what `join` says. A cluster that is being set up gets no warnings. */
export function showOverview(
  ready: PreparedJoin,
  problems: readonly CheckFinding[] | null,
  awaitsThirdNode: boolean,
): void {
  const { stdout, stderr } = run(ready, ['status']);
  const lines = stdout.split('\n').filter((line) => !(awaitsThirdNode && line.startsWith('! ')));
  printStderr(`\n${stderr}${lines.join('\n')}`.trimEnd());
  if (problems === null) return;
  printStderr(problems.length === 0 ? '\npgkeeper check finds no problem.' : '\npgkeeper check finds:');
  for (const { node, text, mend } of problems) {
    printStderr(`- ${node === null ? '' : `${node}: `}${text}`);
    if (mend !== null) printStderr(`    ${mend.replaceAll('\n', '\n    ')}`);
  }
}
