/** Registered servers whose major version this release does not know. Pure. */

import { majorOfNumber } from '../../../core/formats/postgres-versions.js';
import { unknownVersion } from '../../../text/unknown-version.js';
import type { ClusterPoll } from '../../polls/cluster-poll.js';
import { condition, type Finding, nodeFinding } from '../finding.js';

const unknownServer = condition('unknown-version', 'problem', 'version', 'none', [
  'status',
  'check',
  'explain',
]);
/** No worker reads the files of a witness, and a witness that does not work shows as such. */
const unknownWitness = condition('unknown-witness-version', 'warning', 'version', 'none', ['check']);

const harm = 'a worker refuses a switchover, a rewind and a copy if it cannot read the files of its server';

export function versionFindings({ nodes, replicas = [] }: ClusterPoll): readonly Finding[] {
  return [...nodes, ...replicas].flatMap(({ voter: { name, kind }, poll }) => {
    const unknown = poll.kind === 'answered' ? unknownVersion(majorOfNumber(poll.serverVersion)) : null;
    if (unknown === null) return [];
    return kind === 'witness'
      ? [nodeFinding(unknownWitness, name, `runs ${unknown.text}`, unknown.advice)]
      : [nodeFinding(unknownServer, name, `runs ${unknown.text}: ${harm}`, unknown.advice)];
  });
}
