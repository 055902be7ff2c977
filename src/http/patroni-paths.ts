/**
 * What Patroni makes of a path that it does not document. It looks for a word anywhere in the path, and
 * configurations rely on that: Kubernetes' `/healthz`, or HAProxy's `option httpchk OPTIONS/master`.
 */

/** For GET, the first segment alone chooses these. */
const byFirstSegment = /^\/(?:liveness|readiness|patroni|cluster|history|config|metrics)(?=\/)/;

/** The first match counts. */
const byWord: readonly (readonly [word: RegExp, path: string])[] = [
  [/standby[-_]leader/, '/standby-leader'],
  [/leader|master|primary|read-write/, '/primary'],
  [/replica/, '/replica'],
  [/^(?!.*(?:sync|quorum)).*read-only/, '/read-only'],
  [/health/, '/health'],
];

/** The documented path whose answer Patroni gives. Returns `path` if there is none. */
export function documentedPath(method: string, path: string): string {
  const first = method === 'GET' ? byFirstSegment.exec(path)?.[0] : undefined;
  return first ?? byWord.find(([word]) => word.test(path))?.[1] ?? path;
}
