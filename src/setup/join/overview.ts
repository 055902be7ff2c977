/**
 * `pgkeeper join`: shows `status` and the problems of `check`. They run as child processes of the server's user,
 * because they connect wherever the registry says.
 */
import { spawnSync } from 'node:child_process';
import { resolve } from 'node:path';
import { withKeywords } from '../../core/formats/conninfo.js';
import { isRoot } from '../../host/machine/owner.js';
import { parseTarget } from '../../postgres/client/connect.js';
import { startAs } from '../../process/run-command.js';
import { workerLogin } from '../../process/worker-login.js';
import { printStderr } from '../../terminal/output.js';
import { runtimePath } from '../../terminal/runtime-path.js';
import { oneLine } from '../../text/one-line.js';
import type { PreparedJoin } from './preparation.js';

/** An element of `findings` in the JSON of `check`. */
export interface CheckFinding {
  readonly level: string;
  readonly node: string | null;
  readonly text: string;
  /** The fix. `check --json` has released it under this key. */
  readonly mend: string | null;
}

interface Output {
  readonly stdout: string;
  readonly stderr: string;
}

function run({ server, conninfo, owner }: PreparedJoin, args: readonly string[]): Output {
  const { dataDirectory, timeoutMs } = server;
  const login = withKeywords(workerLogin(dataDirectory), { dbname: parseTarget(conninfo).database });
  // The operator's variables for PostgreSQL were meant for --from. Root's others may hold secrets.
  const kept = isRoot() ? /^(PATH|LANG|LC_.*|TZ)$/ : /^(?!PG)|^PGKEEPER_/;
  const variables = Object.entries(process.env).filter(([name]) => kept.test(name));
  const words = [resolve(process.argv[1] ?? ''), ...args, '-w', '-d', login];
  const result = startAs(isRoot() ? owner : {}, runtimePath(), words, (file, all, ids) =>
    spawnSync(file, all, {
      ...ids,
      // In a session of its own, the other user's process cannot type into root's terminal.
      ...{ detached: isRoot() },
      cwd: '/',
      env: { ...Object.fromEntries(variables), HOME: owner.home, USER: owner.name, PGDATA: dataDirectory },
      stdio: ['ignore', 'pipe', 'pipe'],
      encoding: 'utf8',
      timeout: timeoutMs,
    }),
  );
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
  for (const { node, text, mend: fix } of problems) {
    printStderr(`- ${node === null ? '' : `${node}: `}${text}`);
    if (fix !== null) printStderr(`    ${fix.replaceAll('\n', '\n    ')}`);
  }
}
