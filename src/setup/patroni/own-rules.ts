/** `join --from-patroni --dry-run` before `init`: the client rules and user maps that this standby has and the leader lacks. */

import { type Session, withSession } from '../../cluster/connection/session.js';
import { withKeywords } from '../../core/formats/conninfo.js';
import { ownerFor } from '../../host/machine/owner.js';
import { withSuperuser } from '../../host/machine/superuser.js';
import { directoryAt } from '../../host/node/local-server.js';
import { readFileRules } from '../../postgres/registry/hba.js';
import type { PathContents } from '../../process/authentication-files.js';
import { superuserOf } from '../../process/managers/patroni-config.js';
import { formatLocation, ruleOfRow, ruleText } from '../../settings/hba/rules.js';
import { maskRules } from '../../settings/hba/secrets.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { authenticationFiles } from '../join/master-rules.js';
import { missingLines } from '../join/rules.js';
import type { Inspection } from './inspect.js';
import type { Part } from './verdict.js';

async function rulesOn({ client }: Session): Promise<readonly string[]> {
  return (await readFileRules(client)).rules.map((row) => ruleText(ruleOfRow(row, formatLocation(row))));
}

async function mapsOn({ client }: Session): Promise<PathContents> {
  const { rows } = await client.query<{ ident_file: string }>('show ident_file');
  const files = await authenticationFiles(client, rows[0]?.ident_file ?? '');
  if (files === null) throw new Error('this role may not read pg_ident.conf');
  return files;
}

const accessOn = async (session: Session) => ({ rules: await rulesOn(session), maps: await mapsOn(session) });

export const lostRuleText = (line: string): string =>
  `a client rule that the master lacks: ${maskRules(line).trim().replace(/\s+/g, ' ')}`;

/** The workers' role does not exist yet, so this logs in as Patroni's superuser. */
export async function compareRules(
  { dataDirectory, local }: Inspection,
  leader: () => string,
): Promise<Part> {
  const fallback = superuserOf(local);
  const login = { owner: ownerFor(dataDirectory), username: undefined, dbname: 'postgres', fallback };
  try {
    const theirs = await withSession(withKeywords(leader(), { ...fallback, dbname: 'postgres' }), accessOn);
    const ours = await withSuperuser(directoryAt(dataDirectory), login, accessOn);
    const rules = ours.rules.filter((rule) => !theirs.rules.includes(rule));
    return {
      lost: rules.map(lostRuleText),
      warnings: missingLines(ours.maps, theirs.maps.values()).map(
        (line) => `the leader's files replace this member's, and lack ${line}`,
      ),
    };
  } catch (error) {
    return {
      warnings: [
        `the leader's pg_hba.conf and pg_ident.conf replace this member's. Compare them yourself, because this command could not: ${maskedMessageOf(error)}`,
      ],
    };
  }
}
