/** Names the roles that can steer the workers through a table of the registry. Pure. */
import { keywordOf } from '../../../core/formats/conninfo.js';
import type { Voter } from '../../../core/model/types.js';
import type { Writer } from '../../polls/writers.js';
import { type Advice, type Condition, condition, type Finding, findingOf } from '../finding.js';

const otherWriters: Condition = condition('other-writers', 'warning', 'writers', 'none', ['check']);

const ways: Readonly<Record<Writer['way'], Advice>> = {
  grant: {
    text: 'by a grant, a membership or ownership',
    fix: 'unless that is intended, revoke it on the master; in psql, \\dp pgkeeper.*, \\dn+ pgkeeper and \\du show the rights',
  },
  'no-guard': {
    text: 'through pg_write_all_data or a grant to PUBLIC, because no trigger guards the table',
    fix: 'on the master: pgkeeper migrate, or ALTER EXTENSION pg_keeper UPDATE; enable a trigger that was disabled (ENABLE ALWAYS TRIGGER guard)',
  },
  'skips-triggers': {
    text: 'through pg_write_all_data or a grant to PUBLIC, because session_replication_role = replica skips its trigger',
    fix: 'grant that role the tables that it needs instead, or take session_replication_role from it',
  },
};

/** The worst that a writer of these tables can do. */
function powerOf(tables: readonly string[]): string {
  if (tables.some((table) => table.startsWith('settings'))) return 'run programs on every node';
  return tables.includes('hba') ? 'log in as any role' : 'redirect the workers';
}

/** One finding for all roles that can change the same tables in the same way. */
export function writerFindings(voters: readonly Voter[], writers: readonly Writer[]): readonly Finding[] {
  const workers = voters
    .filter(({ kind }) => kind !== 'witness')
    .map(({ conninfo }) => keywordOf(conninfo, 'user'));
  const others = writers.filter(({ role }) => !workers.includes(role));
  const keyOf = ({ way, tables }: Writer): string => `${way} ${tables.join()}`;
  return [...new Map(others.map((writer) => [keyOf(writer), writer]))].map(([key, { way, tables }]) => {
    const roles = others.filter((writer) => keyOf(writer) === key).map(({ role }) => role);
    const who = `${roles.length === 1 ? 'role' : 'roles'} ${roles.join(', ')}`;
    const what = tables.map((table) => `pgkeeper.${table}`).join(', ');
    const text = `${who} can change ${what} ${ways[way].text}, and so ${powerOf(tables)}`;
    return findingOf(otherWriters, null, text, ways[way].fix);
  });
}
