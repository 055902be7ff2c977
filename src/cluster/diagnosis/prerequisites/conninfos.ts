/** Judges the registered conninfos: can a worker use them, and who else can read their passwords? Pure. */
import { keywordOf, secretKeywords } from '../../../core/formats/conninfo.js';
import { registeredConninfoProblem } from '../../../core/formats/conninfo-rules.js';
import type { Voter } from '../../../core/model/types.js';
import { about, type Finding, problemOf } from '../finding.js';

/** `readers` are the roles that can read the conninfos in the registry. */
export function conninfoFindings(voters: readonly Voter[], readers: readonly string[]): readonly Finding[] {
  return [...voters.flatMap(unusableFindings), ...passwordFindings(voters, readers)];
}

function unusableFindings({ name, kind, conninfo }: Voter): readonly Finding[] {
  const problem = registeredConninfoProblem(conninfo);
  if (problem === null) return [];
  const fix = `on the master: UPDATE pgkeeper.${kind}_info SET conninfo = '...' WHERE name = '${name.replaceAll("'", "''")}';`;
  return [
    problemOf('none', name, 'conninfo', `the workers cannot use its registered conninfo: ${problem}`, fix),
  ];
}

function passwordFindings(voters: readonly Voter[], readers: readonly string[]): readonly Finding[] {
  const exposed = voters.filter(({ conninfo }) =>
    secretKeywords.some((keyword) => keywordOf(conninfo, keyword)),
  );
  const workers = voters.map(({ conninfo }) => keywordOf(conninfo, 'user'));
  const others = readers.filter((role) => !workers.includes(role));
  if (exposed.length === 0 || others.length === 0) return [];
  return [
    about(
      'warning',
      null,
      'password',
      `${others.length === 1 ? 'role' : 'roles'} ${others.join(', ')} can read the password in the conninfo of ${exposed.map(({ name }) => name).join(', ')} from pgkeeper.node_info or pgkeeper.cluster_state, through pg_read_all_data or a grant`,
      'move the password into ~/.pgpass of the user postgres on every host, then remove it from the conninfos: see "Keep the password out of the registry" in docs/manual-install.md',
    ),
  ];
}
