/**
 * `pgkeeper clone --register`: starts the new standby, waits until it streams, registers it on the master,
 * and waits for its vote.
 */

import { join } from 'node:path';
import type pg from 'pg';
import { conninfoProblem } from '../../../cluster/connection/connection-options.js';
import { type Session, withSession } from '../../../cluster/connection/session.js';
import { sqlFailure } from '../../../cluster/connection/sql-failure.js';
import { localCause } from '../../../cluster/polls/why-not-streaming.js';
import { warnOfMissingPermit } from '../../../cluster/requests/membership.js';
import { type Waited, waitForVote } from '../../../cluster/requests/vote-wait.js';
import { refuseZone } from '../../../cluster/requests/zones.js';
import { keywordOf, parseConninfo, withKeywords } from '../../../core/formats/conninfo.js';
import { isSameLogin, withoutDemand } from '../../../core/formats/login-demands.js';
import { register } from '../../../host/node/node-steps.js';
import { type CloneSource, primaryConninfo, upstreamOf } from '../../../host/standby/source.js';
import { readReplayProgress, streamOn, untilStreaming } from '../../../host/standby/streaming.js';
import type { CloneTarget } from '../../../host/standby/target.js';
import { parseTarget } from '../../../postgres/client/connect.js';
import { KeptSession } from '../../../postgres/client/kept-session.js';
import { changeConfiguration } from '../../../process/configuration-change.js';
import { lastValue } from '../../../process/configuration-file.js';
import { conninfoOfServer, findDataDirectory, localConninfo } from '../../../process/data-directory.js';
import { createServerControl } from '../../../process/server-control.js';
import {
  type CommandFailure,
  type ExitCode,
  exitCodes,
  refused,
  wrongUsage,
} from '../../../terminal/exit-codes.js';
import { printStderr } from '../../../terminal/output.js';
import type { Refusals } from '../../../terminal/refusals.js';
import { parseTimeout } from '../../../terminal/timeout-option.js';
import type { CloneOptions } from './options.js';

export interface RegisterRequest {
  readonly source: CloneSource;
  readonly target: CloneTarget;
  readonly name: string;
  readonly binDirectory: string;
  readonly options: CloneOptions;
  readonly slot: string | null;
}

export interface Registered {
  readonly registered: boolean;
  readonly voting: boolean;
  readonly sentence: string;
  readonly exitCode: ExitCode;
}

interface Intent {
  /** A session on the source. */
  readonly session: Session;
  readonly source: CloneSource;
  readonly name: string | null;
  readonly options: CloneOptions;
}

/** Finds, before the copy, what would make the registration fail after it. */
export async function checkRegistration(
  { session, source, name, options }: Intent,
  found: Refusals,
): Promise<void> {
  const { conninfo } = options;
  if (conninfo !== undefined) {
    const parsed = parseConninfo(conninfo);
    if (parsed.kind === 'problem') found.add(wrongUsage(`--conninfo: ${conninfoProblem(conninfo, parsed)}`));
  }
  const registry = await found.gather(() => registryOf(session.client, name ?? ''));
  if (registry === null) return;
  if (conninfo !== undefined && registry.own !== null && !isSameLogin(conninfo, registry.own))
    found.add(otherConninfo(name ?? ''));
  // Over a Unix socket the source cannot see this host's address.
  const isLocal = parseTarget(session.conninfo).host.startsWith('/');
  if (conninfo === undefined && registry.own === null && isLocal) found.add(unknownAddress());
  if (source.inRecovery && registry.own === null && typeof options.slot === 'string')
    found.add(
      refused(
        `with the slot "${options.slot}" the new node would stream from a standby, and only a node that streams from the master can be registered`,
        ['Copy the master, or leave out --slot.'],
      ),
    );
  await found.gather(async () => {
    const tryZone = ({ client }: Session): Promise<void> =>
      refuseZone(client, name ?? '', options.zone, true);
    await (source.inRecovery ? withSession(registry.masterConninfo, tryZone) : tryZone(session));
  });
}

function otherConninfo(name: string): CommandFailure {
  return refused(`${name} is registered already with another conninfo, which stays`, [
    'If it has moved: UPDATE pgkeeper.node_info SET conninfo = ... on the master.',
  ]);
}

function unknownAddress(): CommandFailure {
  return wrongUsage('cannot determine the address at which the other nodes reach this one', [
    'Give it with --conninfo, or register it with pgkeeper add-node.',
  ]);
}

/** A standby that is still replaying after this time is left running. */
const startTimeoutMs = 60_000;

/** Opens new sessions, because the copy may have taken hours. */
export async function registerClone(request: RegisterRequest): Promise<Registered> {
  const { name, source, options, target } = request;
  const timeoutMs = parseTimeout(options);
  const upstream = await followPresentMaster(request);
  await start(request);
  const address = await addressOf(request, upstream, timeoutMs);
  printStderr(`${name} streams`);
  const registry = await withSession(source.conninfo, ({ client }) => registryOf(client, name));
  const conninfo = options.conninfo ?? registry.own ?? conninfoFrom(registry, address, target);
  if (registry.own !== null && !isSameLogin(conninfo, registry.own)) throw otherConninfo(name);
  return withSession(source.inRecovery ? registry.masterConninfo : source.conninfo, async (master) => {
    await register(master, { name, zone: options.zone }, conninfo);
    const waited = await waitForVote(master.client, name, true, timeoutMs);
    await warnOfMissingPermit(master);
    return registeredAs(name, waited, options.timeout);
  });
}

function registeredAs(name: string, waited: Waited, timeout: string): Registered {
  if (waited === 'done')
    return {
      registered: true,
      voting: true,
      sentence: `${name} is registered and has a vote`,
      exitCode: exitCodes.done,
    };
  const isLate = waited === 'timeout';
  return {
    registered: true,
    voting: false,
    sentence: isLate
      ? `${name} is registered, but has no vote after ${timeout}; see pgkeeper status`
      : `${name} is registered; it has a vote once a worker runs beside the master`,
    exitCode: isLate ? exitCodes.timeout : exitCodes.done,
  };
}

/**
 * Points the copy at the current master, which may have changed while a standby was copied. Returns the
 * conninfo of the upstream server.
 */
async function followPresentMaster({ source, slot, name, target }: RegisterRequest): Promise<string> {
  const before = upstreamOf(source, slot);
  if (!source.inRecovery || slot !== null) return before;
  const { masterConninfo } = await withSession(source.conninfo, ({ client }) => registryOf(client, name));
  if (masterConninfo !== before) {
    changeConfiguration(join(target.dataDirectory, 'postgresql.auto.conf'), {
      primary_conninfo: primaryConninfo(source, masterConninfo, name),
    });
    printStderr('the master has changed since the copy began: it follows the new one');
  }
  return masterConninfo;
}

/** Waits until the standby streams, and returns its client address. Null over a Unix socket. */
async function addressOf(
  { name, target, source }: RegisterRequest,
  upstream: string,
  timeoutMs: number,
): Promise<string | null> {
  const session = new KeptSession('pgkeeper');
  try {
    const { address } = await untilStreaming({
      name,
      poll: () => streamOn(session, upstream, name),
      cause: () => {
        const login = withKeywords(withoutDemand(source.conninfo), { host: null, hostaddr: null });
        return localCause(
          target.dataDirectory,
          conninfoOfServer(findDataDirectory(target.dataDirectory), login),
        );
      },
      progress: () => readReplayProgress(target.dataDirectory),
      timeoutMs,
    });
    return address;
  } finally {
    session.end();
  }
}

function start({ target, binDirectory }: RegisterRequest): Promise<void> {
  const command = (name: string) => lastValue(target.entries, `pg_keeper.${name}`) ?? '';
  const control = createServerControl({
    dataDirectory: () => target.dataDirectory,
    binDirectory: () => binDirectory,
    startCommand: () => command('start_command'),
    stopCommand: () => command('stop_command'),
  });
  return control.start(startTimeoutMs);
}

interface RegistryPoll {
  readonly masterConninfo: string;
  /** The conninfo of the new standby, if its name is already registered. */
  readonly own: string | null;
}

/** There is no such table or schema, or this role may not read it. */
const unreadable: ReadonlySet<unknown> = new Set(['42P01', '3F000', '42501']);

async function registryOf(client: pg.Client, name: string): Promise<RegistryPoll> {
  const { rows } = await client
    .query<{ name: string; conninfo: string; is_master: boolean }>(
      'select name, conninfo, is_master from pgkeeper.node_info',
    )
    .catch((error: unknown) => {
      if (unreadable.has((error as { readonly code?: unknown }).code)) return { rows: [] };
      throw sqlFailure(error);
    });
  const row = rows.find(({ is_master }) => is_master);
  if (row === undefined)
    throw refused('the source has no registry with a master in it that this role may read', [
      'Run pgkeeper migrate and pgkeeper add-node on the master first, or clone without --register.',
    ]);
  return { masterConninfo: row.conninfo, own: rows.find((one) => one.name === name)?.conninfo ?? null };
}

/** The master's conninfo, with this node's host and port substituted. */
function conninfoFrom({ masterConninfo }: RegistryPoll, address: string | null, target: CloneTarget): string {
  const directory = findDataDirectory(target.dataDirectory);
  const port = keywordOf(directory === null ? '' : localConninfo(directory), 'port');
  if (address === null || port === undefined) throw unknownAddress();
  return withKeywords(masterConninfo, { host: address, hostaddr: null, port });
}
