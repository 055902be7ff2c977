/** Checks shared rules on one node: against its server's program, its pg_hba.conf and the logins it needs. */
import type pg from 'pg';
import { pacer } from '../../pacer.js';
import { type HbaServer, readMemberships } from '../../postgres/registry/hba.js';
import { fileProblems, type HbaFile, rulesNow, rulesWith } from './hba-file.js';
import { clientLogins, clusterLogins, interfacesOfHost, poolLogins, superuserLogin } from './known-logins.js';
import { type KnownLogin, lockoutOf } from './lockouts.js';
import { unrevokedRules } from './lost-clients.js';
import { possibleRules, takesPassword } from './matching.js';
import { poolClients } from './pool-clients.js';
import type { HbaVerdict } from './report.js';
import { ruleText } from './rules.js';
import { blockTextOf } from './shared-block.js';
import { testLoad } from './test-load.js';
import { textProblems } from './text-problems.js';

export interface HbaNode {
  readonly name: string;
  readonly client: pg.Client;
  readonly server: HbaServer;
  readonly file: HbaFile;
  /** The server's program. */
  readonly postgres: string;
  readonly dataDirectory: string;
}

const maxMessages = 10;

export function shortened(messages: readonly string[]): readonly string[] {
  const all = [...new Set(messages)];
  const rest = all.length - maxMessages;
  return rest > 0 ? [...all.slice(0, maxMessages), `and ${rest} more`] : all;
}

export function refusedVerdict(problems: readonly string[]): HbaVerdict {
  return { problems: shortened(problems), lockouts: [], warnings: [] };
}

/** `consoles` are those of the pools whose login must stay. */
export async function validateRules(
  text: string,
  node: HbaNode,
  consoles: readonly string[] = [],
): Promise<HbaVerdict> {
  const { server, file } = node;
  const general = [...textProblems(text), ...(await fileProblems(file))];
  const problems =
    general.length > 0 ? general : await testLoad(text, node.postgres, node.dataDirectory, server);
  if (problems.length > 0) return refusedVerdict(problems);
  const [before, after] = [rulesNow(file), rulesWith(file, blockTextOf(text))];
  if (after.length === 0)
    return refusedVerdict(['pg_hba.conf would have no rule left; keep the rules that are needed']);
  const memberships = await readMemberships(node.client);
  const around = { major: server.major, memberships, interfaces: interfacesOfHost() };
  const broken = (logins: readonly KnownLogin[]): readonly string[] =>
    logins.flatMap((login) => lockoutOf(login, before, after, around) ?? []);
  const unrevoked = (await unrevokedRules(before, after, around)).map(
    ({ removed, own }) =>
      `${own.place} still admits clients of the removed rule "${ruleText(removed)}"; to keep them out, share that rule with the method reject`,
  );
  // A pool passes every method that takes a password.
  const ofPools = broken(
    (await poolLogins(server, consoles)).filter(
      (login) => !possibleRules(after, login, around).every((rule) => rule !== null && takesPassword(rule)),
    ),
  ).map((text) => `${text}, which a pool needs`);
  const clients = clientLogins([...server.clients, ...(await poolClients(node.client, server, consoles))]);
  const pause = pacer();
  const lost = new Map<KnownLogin, readonly string[]>();
  for (const login of clients) {
    await pause();
    const texts = broken([login]);
    if (texts.length > 0) lost.set(login, texts);
  }
  return {
    problems: [],
    lockouts: shortened([...broken(await clusterLogins(server, node.name)), ...ofPools]),
    warnings: [
      ...lostRoles([...lost.keys()]),
      ...shortened([...unrevoked, ...broken([superuserLogin(server)]), ...[...lost.values()].flat()]),
    ],
  };
}

/** The list of the logins is shortened, so this one names every role. */
function lostRoles(lost: readonly KnownLogin[]): readonly string[] {
  const roles = [...new Set(lost.map(({ user }) => user))].sort();
  return roles.length === 0 ? [] : [`these rules lock out roles that are connected now: ${roles.join(', ')}`];
}
