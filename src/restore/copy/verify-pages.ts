/** Verifies the checksums of all pages of a recovered copy. */
import { join } from 'node:path';
import { runProgram } from '../../process/run-command.js';
import { UnusableBackup } from '../recovery/recovery-failure.js';

/** Returns what was verified. The server must have been shut down cleanly. */
export async function verifyPages(
  binDirectory: string,
  folder: string,
  signal: AbortSignal,
): Promise<string> {
  const { ok, output, captured, exit } = await runProgram(
    join(binDirectory, 'pg_checksums'),
    ['--check', '-D', folder],
    {
      timeoutMs: null,
      asOwnerOf: folder,
      environment: { LC_ALL: 'C' },
      readsAll: true,
      signal,
      // The first error is at the beginning, and the totals are at the end.
      maxCaptured: 10_000,
    },
  );
  const first = /error: (.*)/.exec(captured)?.[1]?.replaceAll(`${folder}/`, '') ?? '';
  const [, pages, bad] = /Blocks scanned: +(\d+)\s+Bad checksums: +(\d+)/.exec(output) ?? [];
  if (ok && bad === '0') return `the checksums of ${pages} pages are right`;
  if (first.startsWith('data checksums are not enabled'))
    return 'no page was verified, because the cluster has no checksums';
  if (first === '') throw new Error(`pg_checksums: ${exit}: ${output}`);
  throw new UnusableBackup(
    bad === undefined ? `pg_checksums: ${first}` : `${bad} of its pages are damaged, first: ${first}`,
  );
}
