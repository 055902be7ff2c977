/** Checks that no node which a take-over or a forced failover has removed still answers as master. */

import type { Session } from '../cluster/connection/session.js';
import { about, type Finding } from '../cluster/diagnosis/finding.js';
import { formerMasterFix, formerMasterText } from '../cluster/diagnosis/subjects/identity.js';
import { findFormerMasters, readFormerNodes } from '../cluster/polls/former-nodes.js';
import type { Registry } from '../core/model/types.js';
import { maskedMessageOf } from '../text/error-text.js';

export async function formerMasterFindings(
  { client }: Session,
  registry: Registry,
): Promise<readonly Finding[]> {
  const warning = (text: string): Finding => about('warning', null, 'take-over', text, formerMasterFix);
  try {
    const found = await findFormerMasters(registry, await readFormerNodes(client, registry));
    return found.map(({ name, address, error }) =>
      warning(
        error === null
          ? formerMasterText(name, address)
          : `${name} was removed as lost, and it is unknown whether it runs as master at ${address}: ${error}`,
      ),
    );
  } catch (error) {
    return [warning(`it is unknown whether a removed node runs as master: ${maskedMessageOf(error)}`)];
  }
}
