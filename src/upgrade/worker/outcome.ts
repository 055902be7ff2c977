/** How a standby learns whether the master has committed or aborted a major upgrade: it asks the other servers. */
import { withClient } from '../../postgres/client/connect.js';
import { queryRows, readServerFile } from '../../postgres/registry/cluster-settings.js';
import { type Journal, journalName, type Member, parseJournal } from '../../process/upgrade-journal.js';

export type Outcome =
  /** `source` runs the new cluster. It is the master, unless none answers. */
  | { readonly kind: 'committed'; readonly source: Member }
  | { readonly kind: 'aborted' }
  | { readonly kind: 'open'; readonly isMasterUp: boolean };

interface Answer {
  readonly member: Member;
  readonly identifier: string;
  readonly isWritable: boolean;
  readonly journal: Journal | null;
}

export const upgradeSession = { applicationName: 'pgkeeper upgrade', connectTimeoutMs: 2000 } as const;

const identitySql = `select system_identifier::text as identifier, not pg_is_in_recovery() as "isWritable"
  from pg_control_system()`;

function askServer(member: Member): Promise<Answer | null> {
  return withClient(member.conninfo, upgradeSession, async (client) => ({
    ...((await queryRows(client, identitySql))[0] as Answer),
    member,
    journal: parseJournal(await readServerFile(client, journalName)),
  })).catch(() => null);
}

export async function pollOutcome({ node, upgrade }: Journal): Promise<Outcome> {
  const others = upgrade.members.filter(({ name, isReplica }) => name !== node && !isReplica);
  const answers = (await Promise.all(others.map(askServer))).filter((answer) => answer !== null);
  const upgraded = answers.filter(({ identifier }) => identifier === upgrade.newIdentifier);
  const source = upgraded.find(({ isWritable }) => isWritable) ?? upgraded[0];
  if (source !== undefined) return { kind: 'committed', source: source.member };
  // A standby that has been promoted never prepares, so the master cannot commit.
  const showsAbort = ({ member, isWritable, journal }: Answer): boolean =>
    member.name === upgrade.master
      ? journal?.upgrade.id !== upgrade.id || journal.phase === 'aborted'
      : isWritable;
  const isAborted = answers.some(
    (answer) => answer.identifier === upgrade.oldIdentifier && showsAbort(answer),
  );
  const isMasterUp = answers.some(({ member }) => member.name === upgrade.master);
  return isAborted ? { kind: 'aborted' } : { kind: 'open', isMasterUp };
}
