/**
 * `pgkeeper clone`: checks the command line, the target and the source before anything is copied. All failed
 * preconditions are reported together.
 */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { connect } from '../../../cluster/connection/session.js';
import { cloneCommandOf } from '../../../host/standby/clone-command.js';
import {
  type CopyConfiguration,
  checkListenAddresses,
  refuseLowLimits,
} from '../../../host/standby/limits.js';
import {
  type CloneSource,
  cloneSource,
  isOldNode,
  keepsConfiguration,
  withDatabase,
} from '../../../host/standby/source.js';
import type { Plan } from '../../../host/standby/standby-copy.js';
import {
  type CloneTarget,
  claimTarget,
  cloneTarget,
  programsFor,
  refuseFullDisk,
} from '../../../host/standby/target.js';
import { guardedConninfo, typedConninfo } from '../../../postgres/client/connection-parameters.js';
import { lastValue } from '../../../process/configuration-file.js';
import { hasBaseBackup } from '../../../process/copy/fill-copy.js';
import { nodeNameProblem } from '../../../settings/check.js';
import { refused, wrongUsage } from '../../../terminal/exit-codes.js';
import { printStderr } from '../../../terminal/output.js';
import { Refusals } from '../../../terminal/refusals.js';
import { parseTimeout } from '../../../terminal/timeout-option.js';
import { checkZone } from '../../../terminal/zone-option.js';
import { falseNameProblem, takenNameProblem } from './name.js';
import type { CloneOptions } from './options.js';
import { checkRegistration } from './register.js';

export interface PreparedClone {
  readonly target: CloneTarget;
  readonly name: string;
  readonly plan: Plan;
  readonly source: CloneSource;
  readonly binDirectory: string;
  /** clone_command, or '' for pg_basebackup. */
  readonly command: string;
}

export async function prepareClone(options: CloneOptions): Promise<PreparedClone> {
  const from = guardedConninfo(typedConninfo(options.from));
  checkZone('--zone', options.zone);
  if (options.zone !== undefined && options.register !== true)
    throw wrongUsage('--zone needs --register', ['Or give the zone to pgkeeper add-node.']);
  const found = new Refusals();
  const target = cloneTarget(options.dataDirectory);
  const name = await found.gather(() => nameOf(options, target));
  const plan = await planOf(options, found);
  const notes = await claimTarget(target, options, found);
  const session = await found.gather(() => connect(withDatabase(from)));
  try {
    const source = session === null ? null : await cloneSource(session, name, plan.slot, found);
    const binDirectory = source === null ? null : await judge(source, target, options, found);
    if (session !== null && source?.inRecovery === true && name !== null) {
      const problem = await falseNameProblem(session.client, name);
      if (problem !== null) found.add(problem);
    }
    if (session !== null && name !== null) {
      const port = plan.settings['port'] ?? lastValue(target.entries, 'port');
      const problem = await takenNameProblem(session.client, name, { port, conninfo: options.conninfo });
      if (problem !== null) found.add(problem);
    }
    if (session !== null && source !== null) {
      const copy: CopyConfiguration = {
        target,
        set: plan.settings,
        keeps: keepsConfiguration(source, target),
      };
      await found.gather(() => refuseLowLimits(source.limits, copy));
      if (options.register === true) {
        await found.gather(() => checkListenAddresses(source.listening, source.ownAddress, copy));
        await checkRegistration({ session, source, name, options }, found);
      }
    }
    const command =
      source === null ? null : await found.gather(() => cloneCommandOf(options, target, source));
    const ready = found.complete({ target, name, plan, source, binDirectory, command }, 'this copy');
    for (const note of notes) printStderr(note);
    return ready;
  } finally {
    await session?.client.end().catch(() => undefined);
  }
}

/** The checks that need both source and target. Returns the directory of PostgreSQL's programs. */
async function judge(
  source: CloneSource,
  target: CloneTarget,
  options: CloneOptions,
  found: Refusals,
): Promise<string | null> {
  const binDirectory = await found.gather(() => programsFor(target, options.binDirectory, source.major));
  await found.gather(() => refuseMissingConfiguration(source, target));
  if (binDirectory !== null && source.inRecovery && !hasBaseBackup(binDirectory))
    found.add(refused(`${binDirectory} has no pg_basebackup, and without it only the master can be copied`));
  await found.gather(() => refuseFullDisk(target, source.bytes));
  return binDirectory;
}

function nameOf(options: CloneOptions, target: CloneTarget): string {
  const name =
    options.name ?? process.env['PGKEEPER_NODE_NAME'] ?? lastValue(target.entries, 'pg_keeper.node_name');
  if (name === undefined)
    throw wrongUsage('the new node needs a name: none is given and none is configured', [
      'Give one with --name; it must differ from those of the other nodes.',
    ]);
  const problem = nodeNameProblem(name);
  if (problem !== null) throw wrongUsage(`--name "${name}" ${problem}`);
  return name;
}

async function planOf(options: CloneOptions, found: Refusals): Promise<Plan> {
  const wrong = (message: string) => found.add(wrongUsage(message));
  const { checkpoint, slot, rateLimit, tablespaceMapping: tablespaces = [] } = options;
  if (checkpoint !== 'fast' && checkpoint !== 'spread') wrong('--checkpoint: give fast or spread');
  if (typeof slot === 'string' && !/^[a-z0-9_]{1,63}$/.test(slot))
    wrong(`--slot "${slot}": a slot's name has lower case letters, digits and underscores only`);
  if (rateLimit !== undefined && !/^\d+[kM]?$/.test(rateLimit))
    wrong(`--rate-limit "${rateLimit}": give kilobytes a second, or megabytes as in 50M`);
  const settings: Record<string, string> = {};
  for (const text of options.set ?? []) {
    const at = text.indexOf('=');
    if (at < 1) wrong(`--set "${text}": give NAME=VALUE`);
    else settings[text.slice(0, at)] = text.slice(at + 1);
  }
  for (const text of tablespaces)
    if (!/^\/.*=\//.test(text)) wrong(`--tablespace-mapping "${text}": give OLD=NEW, both absolute paths`);
  await found.gather(() => parseTimeout(options));
  return {
    checkpoint: checkpoint === 'spread' ? 'spread' : 'fast',
    slot: typeof slot === 'string' ? slot : null,
    rateLimit: rateLimit ?? null,
    tablespaces,
    settings,
  };
}

/**
 * The copy needs a configuration. A Debian source has none in its data directory. A configuration inside the
 * target's data directory is kept only if the target was a node of this cluster.
 */
function refuseMissingConfiguration(source: CloneSource, target: CloneTarget): void {
  const inside = join(target.dataDirectory, 'postgresql.conf');
  const hasOwn = target.configFile !== null || (isOldNode(source, target) && existsSync(inside));
  if (source.configInside !== false || hasOwn) return;
  throw refused(
    'the source keeps its configuration outside its data directory, and there is none for this one',
    [
      `On Debian: pg_createcluster ${source.major} main, then clone with -D /etc/postgresql/${source.major}/main --force.`,
      'Elsewhere: make a directory with a pg_hba.conf and a postgresql.conf that names data_directory and hba_file, and clone with -D DIRECTORY.',
    ],
  );
}
