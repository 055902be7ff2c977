/** Checks that no node which a take-over has removed still answers as master. */

import type { Session } from '../../../cluster/connection/session.js';
import { about, type Finding } from '../../../cluster/diagnosis/finding.js';
import { findFormerMasters, readFormerNodes } from '../../../cluster/polls/former-nodes.js';
import type { Registry } from '../../../core/model/types.js';
import { maskedMessageOf } from '../../../text/error-text.js';

const fix =
  'keep clients away from the old site, stop its workers and servers, and save its commits (docs/zones.md, "The way back")';

export async function formerMasterFindings(
  { client }: Session,
  registry: Registry,
): Promise<readonly Finding[]> {
  const warning = (text: string): Finding => about('warning', null, 'take-over', text, fix);
  try {
    const found = await findFormerMasters(registry, await readFormerNodes(client, registry));
    return found.map(({ name, address, error }) =>
      warning(
        error === null
          ? `${name} was removed by a take-over, but answers as master at ${address}: what it commits never reaches this cluster`
          : `${name} was removed by a take-over, and it is unknown whether it runs as master at ${address}: ${error}`,
      ),
    );
  } catch (error) {
    return [warning(`it is unknown whether a removed node runs as master: ${maskedMessageOf(error)}`)];
  }
}
