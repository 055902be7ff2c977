/** Finds removed parts that the running server does not miss yet, but that its next start or a failover needs. */

import type pg from 'pg';
import { backupFileFindings } from '../../backup/checks/backup-file.js';
import type { Finding } from '../../cluster/diagnosis/finding.js';
import { unreadFinding } from '../../cluster/diagnosis/unread.js';
import { isUnexpected, readFailureOf } from '../../cluster/polls/read-failure.js';
import { openFileFindings } from '../../proxy/checks/open-files.js';
import { proxyFileFindings } from '../../proxy/checks/proxy-files.js';
import { objectFindings } from './objects.js';
import { overrideFindings } from './overrides.js';
import { ruleFindings } from './rules.js';

/** `client` is a session on the server of this host. */
export async function missingPartFindings(
  client: pg.Client,
  node: string,
  dataDirectory: string,
): Promise<readonly Finding[]> {
  const searches = {
    "the workers' client rules": () => ruleFindings(client, node, dataDirectory),
    'postgresql.auto.conf': () => overrideFindings(client, node),
    "the registry's objects": () => objectFindings(client),
    "pgBackRest's file": () => backupFileFindings(node, dataDirectory),
    "the proxies' files": async () => proxyFileFindings(node),
    "PgBouncer's limit of open files": () => openFileFindings(node),
  };
  const found: Finding[] = [];
  for (const [what, search] of Object.entries(searches))
    try {
      found.push(...(await search()));
    } catch (error) {
      // A missing right has a finding of its own.
      const failure = readFailureOf(error);
      if (isUnexpected(failure)) found.push(unreadFinding({ ...failure, node, what }));
    }
  return found;
}
