/** `pgkeeper password apply`: checks that every login will follow, changes the role, and verifies the logins. */

import type pg from 'pg';
import {
  overrideFindings,
  serversWithRole,
  waitingAdvice,
} from '../../../cluster/diagnosis/subjects/password.js';
import { answered, type ClusterPoll, nodeOf } from '../../../cluster/polls/cluster-poll.js';
import { pollReplicationLogins } from '../../../cluster/polls/following-probe.js';
import { withKeywords } from '../../../core/formats/conninfo.js';
import { validateNewPassword } from '../../../host/machine/password.js';
import { readUntil } from '../../../poll-until.js';
import { parseTarget } from '../../../postgres/client/connect.js';
import { isVerifierOf } from '../../../postgres/client/new-password.js';
import {
  followPasswordChange,
  type PreparedPassword,
  preparedNotice,
} from '../../../process/password-change.js';
import { refused } from '../../../terminal/exit-codes.js';
import { printStderr } from '../../../terminal/output.js';
import { oneLine } from '../../../text/one-line.js';
import { changePassword, type Local, onMaster, readVerifier } from './role.js';
import { pollAs, pollMs, refusalText, verifyChange } from './verify.js';

/** Returns the names of the servers that still have the old password. */
export async function apply(
  local: Local,
  timeoutMs: number,
  username: string | undefined,
): Promise<readonly string[]> {
  const { login, role } = local;
  const prepared = await followPasswordChange(login, [], false);
  if (prepared === null)
    throw refused('no new password is prepared on this host', [
      'If the change is not finished already, run pgkeeper password prepare on every host first.',
    ]);
  validateNewPassword(prepared.next);
  const knownFaults = await onMaster(local, username, async (superuser) => {
    // That is the superuser's password. All further logins must use the workers' file.
    delete process.env['PGPASSWORD'];
    // An earlier run may have been interrupted.
    const isRepeated = isVerifierOf(await readVerifier(superuser, role), prepared.next);
    const cluster = isRepeated
      ? await pollAs(withKeywords(login, { password: prepared.next }))
      : await untilReady(local, prepared, timeoutMs);
    if (!isRepeated) await refuseRunningCopy(superuser, role);
    // After the change, only a refusal by pg_hba.conf is known to have another cause.
    const faults = (await pollReplicationLogins(cluster))
      .filter(({ reason }) => !isRepeated || reason.includes('pg_hba.conf'))
      .map(refusalText);
    for (const text of [...faults, ...(await uncheckedLogins(superuser, cluster, role))])
      printStderr(`warning: ${text}`);
    const registered = nodeOf(cluster, cluster.asked ?? null)?.voter.conninfo ?? login;
    const logins = [login, registered].filter((conninfo) => parseTarget(conninfo).user === role);
    if (!isRepeated) await changePassword(superuser, role, prepared.next, logins);
    return faults;
  });
  printStderr(`the role ${role} has the new password`);
  const { cluster, waiting } = await verifyChange(local, prepared, timeoutMs, knownFaults);
  if (waiting.length > 0)
    printStderr('some servers still have the old one, and the workers keep using it there:');
  for (const name of waiting) printStderr(`  ${name}: ${waitingAdvice(cluster, name)}`);
  return waiting;
}

async function untilReady(local: Local, prepared: PreparedPassword, timeoutMs: number): Promise<ClusterPoll> {
  const cluster = await readUntil(
    { timeoutMs, everyMs: pollMs },
    () => pollAs(local.login),
    (poll) => namesUnprepared(poll, prepared).length === 0,
  );
  const unprepared = namesUnprepared(cluster, prepared).join(', ');
  if (unprepared !== '')
    throw refused(`the same new password is not prepared on ${unprepared}; nothing was changed`, [
      'Run pgkeeper password prepare there. Its server and its worker must run.',
      `That worker's conninfo must have passfile=${local.passfile}.`,
    ]);
  const overrides = overrideFindings(cluster, local, prepared.next);
  if (overrides.length > 0)
    throw refused('some logins would keep the old password; nothing was changed', [
      ...overrides.flatMap(({ sentence, fix }) => `${sentence}; ${fix}`.split('\n')),
      'Then run pgkeeper password apply again.',
    ]);
  return cluster;
}

function namesUnprepared(cluster: ClusterPoll, prepared: PreparedPassword): readonly string[] {
  return serversWithRole(cluster).flatMap((server) => {
    const [poll, { name }] = [answered(server), server.voter];
    return poll?.passwordChange && poll.hostNotices?.includes(preparedNotice(prepared, name)) ? [] : [name];
  });
}

/** A host that joins is not registered yet, and needs its password again after the copy. */
async function refuseRunningCopy(superuser: pg.Client, role: string): Promise<void> {
  const sql = `select from pg_stat_replication where usename = $1 and state = 'backup'`;
  if ((await superuser.query(sql, [role])).rows.length > 0)
    throw refused(
      'the master is being copied with the old password, as by pgkeeper join; nothing was changed',
      ['Wait for the end of that copy. If it makes a new node, run pgkeeper password prepare there too.'],
    );
}

async function uncheckedLogins(
  superuser: pg.Client,
  cluster: ClusterPoll,
  role: string,
): Promise<readonly string[]> {
  const servers = serversWithRole(cluster);
  const { rows } = await superuser.query<{ name: string }>(
    `select distinct application_name as name from pg_stat_replication
     where usename = $1 and state <> 'startup' and application_name <> all($2) and application_name <> 'pgkeeper trial'`,
    [role, servers.map(({ voter }) => voter.name)],
  );
  return [
    ...rows.map(
      ({ name }) =>
        `"${oneLine(name)}" replicates as ${role} and is not registered; give it the new password yourself`,
    ),
    ...servers
      .filter((server) => answered(server)?.passwordChange === 'no-details')
      .map(
        ({ voter }) =>
          `the worker of ${voter.name} does not report its logins; if its conninfo or PGPASSWORD has the old password, remove that and restart it`,
      ),
  ];
}
