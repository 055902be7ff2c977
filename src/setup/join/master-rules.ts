/** `pgkeeper join`: reads the files by which the master admits clients. */
import pg from 'pg';
import { isShownInFull, readRules, textOfRules } from '../../host/machine/hba-rules.js';
import { type HbaRule, readFileRules } from '../../postgres/registry/hba.js';
import { namedBy, type PathContent, type PathContents } from '../../process/authentication-files.js';
import { formatLocation } from '../../settings/hba/rules.js';
import { maskRuleError } from '../../settings/hba/secrets.js';
import { refused } from '../../terminal/exit-codes.js';
import { isIncludedName } from '../../text/authentication-lines.js';
import { contentOnMaster } from './files.js';
import type { JoinSource } from './source.js';

export interface MasterAccess {
  /** pg_hba.conf, pg_ident.conf and all that they name. */
  readonly contents: PathContents;
  readonly notes: readonly string[];
}

/** Null if the role may not read one of them. */
export async function authenticationFiles(client: pg.Client, first: string): Promise<PathContents | null> {
  const found = new Map<string, PathContent>();
  const waiting = [{ path: first, isFolder: false }];
  for (const next of waiting) {
    if (found.has(next.path)) continue;
    const read = await contentOnMaster(client, next);
    if (read === null) return null;
    const content = read.kind === 'folder' ? { ...read, names: read.names.filter(isIncludedName) } : read;
    found.set(next.path, content);
    waiting.push(...namedBy(next.path, content));
  }
  return found;
}

/** The roles and databases whose names are keywords in pg_hba.conf unless they are quoted. */
const keywordNamesSql = `select rolname::text as name from pg_roles where rolname ~ '^(all$|[+])'
  union select datname from pg_database where datname ~ '^(all|same(user|role|group)|replication)$'`;

/** Takes the text of the files. Without the right to read them, it takes only rules that the view shows in full. */
export async function readMasterAccess({
  session: { client },
  master,
  role,
  paths,
}: JoinSource): Promise<MasterAccess> {
  const { rules, errors } = await readFileRules(client);
  const [error] = errors;
  if (error !== undefined)
    throw refused(
      `${master.name} has an error in ${formatLocation(error)}, with which no server starts: ${maskRuleError(error.error)}`,
      ['Correct that line first.'],
    );
  const hba = await authenticationFiles(client, paths.hba_file);
  const ident = await authenticationFiles(client, paths.ident_file);
  const grant = `GRANT pg_read_server_files TO ${pg.escapeIdentifier(role)}`;
  const keywords =
    hba === null ? (await client.query<{ name: string }>(keywordNamesSql)).rows.map(({ name }) => name) : [];
  const hasMap = ({ options }: HbaRule): boolean => options?.some((one) => one.startsWith('map=')) === true;
  const unclear = rules.find(
    (rule) => (hba === null && !isShownInFull(rule, keywords)) || (ident === null && hasMap(rule)),
  );
  if (unclear !== undefined)
    throw refused(
      `${role} may not read the files that decide whom ${master.name} admits by ${formatLocation(unclear)}`,
      [`Run this on ${master.name}, as a superuser: ${grant}`],
    );
  const rebuilt = async (): Promise<PathContents> =>
    new Map([[paths.hba_file, { kind: 'file', text: textOfRules(await readRules(client), role) }]]);
  const left = [
    ...(hba === null
      ? ['the rules come from pg_hba_file_rules, without comments and with lists written out']
      : []),
    ...(ident === null ? ['pg_ident.conf, which no rule uses, is left out'] : []),
  ];
  return {
    contents: new Map([...(hba ?? (await rebuilt())), ...(ident ?? [])]),
    notes:
      left.length === 0
        ? []
        : [
            `${role} may not read the files of ${master.name}, so ${left.join(', and ')}. To get the files, run there: ${grant}`,
          ],
  };
}
