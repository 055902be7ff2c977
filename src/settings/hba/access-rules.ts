/** The lines of pg_hba.conf for `pgkeeper run --access restricted`. A comment marks each of them. Pure. */
import { findWorkersBlock } from './shared-block.js';

const workerMark = ' # pgkeeper run --access: the nodes';
const clientMark = ' # pgkeeper run --access: the clients';

/** Networks as in pg_hba.conf. */
export type WorkerSources = { readonly only: readonly string[] } | { readonly allBut: readonly string[] };

const linesWithout = (text: string, mark: string): readonly string[] =>
  text.split('\n').filter((line) => !line.endsWith(mark));

/**
 * These lines begin the workers' block, whose own lines admit every address. A line that admits the role repeats their
 * type and method, which the operator may have changed.
 */
export function withWorkerLimits(text: string, role: string, sources: WorkerSources | null): string {
  const others = linesWithout(text, workerMark);
  if (sources === null) return others.join('\n');
  const usual = new RegExp(`^(host\\w*)\\s+all\\s+${role}\\s+\\S+\\s+(?!reject)([a-z].*)$`);
  const [, type = 'host', method = 'scram-sha-256'] =
    others.map((line) => usual.exec(line)).find(Boolean) ?? [];
  const linesFor = (places: readonly string[], kind: string, verdict: string): readonly string[] =>
    [...new Set(places)].toSorted().map((place) => `${kind} all,replication ${role} ${place} ${verdict}`);
  const lines =
    'only' in sources
      ? [...linesFor(['samehost', ...sources.only], type, method), ...linesFor(['all'], 'host', 'reject')]
      : linesFor(sources.allBut, 'host', 'reject');
  const at = findWorkersBlock(others.join('\n'))?.first ?? 0;
  return others.toSpliced(at, 0, ...lines.map((line) => line + workerMark)).join('\n');
}

export function clientLimits(superusers: readonly string[], hasTls: boolean): readonly string[] {
  const roles = [...new Set(superusers)].map((name) => `"${name.replaceAll('"', '""')}"`);
  return [
    ...(hasTls ? ['hostnossl all,replication all all reject'] : []),
    `host all,replication ${roles.join(',')} all reject`,
  ];
}

/** Puts `limits` below the rules of pgkeeper and of the operator, and below the server's own rules for loopback. */
export function withClientLimits(text: string, limits: readonly string[]): string {
  const lines = linesWithout(text, clientMark);
  const start = lines.findLastIndex((line) => line.startsWith('# END pgkeeper'));
  const isLocal = /^\s*(#|$|local\s)|\s(127\.0\.0\.1\/32|::1\/128)\s/;
  const at = lines.findIndex((line, i) => i > start && !isLocal.test(line) && !lines[i - 1]?.endsWith('\\'));
  // Without a rule for other hosts, nothing is left to limit.
  return (at < 0 ? lines : lines.toSpliced(at, 0, ...limits.map((line) => line + clientMark))).join('\n');
}
