/** Finds the errors and warnings in a log of pg_dump, pg_restore or psql, each with its object and its database. */
import { createReadStream } from 'node:fs';
import { createInterface } from 'node:readline';
import { oneLine } from '../../text/one-line.js';

export interface ProgramLog {
  readonly errors: readonly string[];
  readonly warnings: readonly string[];
}

interface Message {
  readonly isError: boolean;
  readonly program: string;
  readonly database: string | null;
  readonly object: string | null;
  text: string;
}

const messageLine =
  /^(pg_\w+|psql):(?:.*?:\d+:)? (?:(error|ERROR|FATAL)|warning|WARNING): +(?:could not execute query: )?(?:ERROR: +)?(.*)/;
const detailLine = /^(?:pg_\w+: (?:detail|hint)|DETAIL|HINT): +(?!Query was|Command was)(.*)/;
/** pg_restore --verbose names each object, and psql --echo-queries repeats each statement. Values are left out. */
const objectLine =
  /^pg_restore: (?:creating|dropping|processing|executing) (.*)|^((?:CREATE|ALTER|COMMENT ON) (?:ROLE|TABLESPACE) .*?|GRANT .*?|REVOKE .*?|SECURITY LABEL .*?)(?: WITH | TO '| IS |;$)/;
/** The second form is pg_upgrade's record of the command. */
const databaseLine =
  /^pg_restore: creating DATABASE "(.*)"$|^command: .*pg_dump" .* '?dbname=(.*?)(?: max_protocol_version=[\d.]+)?'? >> /;

/** The first only counts the errors. pg_dump writes every subscription without a connection, and that is intended. */
const needless =
  /^(errors ignored on restore|subscription was created, but is not connected|tables were not subscribed)/;
/** These fail whenever the object that they belong to has failed. */
const attachment = /^(ACL|COMMENT|SECURITY LABEL) /;

const maxObjects = 50;

/** A log has several lines for each table, so it is never in memory as a whole. */
export async function readProgramLog(file: string, known: string | null = null): Promise<ProgramLog> {
  const messages: Message[] = [];
  let [database, object]: (string | null)[] = [known, null];
  let last: Message | null = null;
  const failed = new Set<string | null>();
  for await (const line of createInterface({ input: createReadStream(file), crlfDelay: Infinity })) {
    const [, program, error, text = ''] = messageLine.exec(line) ?? [];
    const [, detail] = detailLine.exec(line) ?? [];
    if (program !== undefined) {
      last = {
        isError: error !== undefined,
        program,
        database: database ?? null,
        object: object ?? null,
        text,
      };
      const isSequel = failed.has(last.object) || (failed.size > 0 && attachment.test(object ?? ''));
      const follows = isSequel && /does not exist/.test(text);
      if (!follows && !needless.test(text)) messages.push(last);
      if (last.isError) failed.add(last.object);
    } else if (detail !== undefined && last !== null) last.text += ` (${detail})`;
    else {
      const [, entry, statement] = objectLine.exec(line) ?? [];
      const [, restored, dumped] = databaseLine.exec(line) ?? [];
      // The text of a failed command follows its error, and may have such a statement.
      if (entry !== undefined || last?.program !== 'pg_restore') object = entry ?? statement ?? object;
      if (/^(command|pg_dump): /.test(line)) object = null;
      database = known ?? restored ?? dumped?.replace(/^"?'"'|'"'"$|'"'"'/g, '') ?? database;
    }
  }
  return {
    errors: sentencesOf(messages.filter(({ isError }) => isError)),
    warnings: sentencesOf(messages.filter(({ isError }) => !isError)),
  };
}

/** One sentence for all objects with the same message. */
function sentencesOf(messages: readonly Message[]): readonly string[] {
  const groups = new Map<string, { readonly first: Message; readonly objects: Set<string> }>();
  for (const message of messages) {
    const group = groups.get(message.text) ?? { first: message, objects: new Set() };
    if (message.object !== null) group.objects.add(message.object);
    groups.set(message.text, group);
  }
  return [...groups.values()].map(({ first: { isError, program, database, text }, objects }) => {
    const more = objects.size > maxObjects ? ` and ${objects.size - maxObjects} more` : '';
    const at = objects.size === 0 ? '' : ` at ${[...objects].slice(0, maxObjects).join(', ')}${more}`;
    const where = database === null ? '' : ` in the database ${database}`;
    return `${program} ${isError ? 'fails' : 'warns'}${where}${at}: ${oneLine(text)}`;
  });
}
