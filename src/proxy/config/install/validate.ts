/** Lets the installed programs judge the new files, before any of them is in place. */

import { mkdtempSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { giveTo, succeedsAs } from '../../../host/machine/owner.js';
import type { Account } from '../../../process/accounts.js';
import { withRightsOf } from '../../../process/change-user.js';
import { nearestExisting } from '../../../process/disk/free-space.js';
import { removeEntry, replaceFile } from '../../../process/files/durable.js';
import { type CommandResult, runProgram } from '../../../process/run-command.js';
import { refused, wrongUsage } from '../../../terminal/exit-codes.js';
import { oldestPgBouncer, tooOldPgBouncer } from '../../files/pgbouncer-ini.js';
import { iniSettings } from '../../files/pool-reload.js';
import type { Unit } from './units.js';

const timeoutMs = 30_000;

async function inScratchFolder<T>(work: (folder: string) => Promise<T>): Promise<T> {
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-proxy-'));
  try {
    return await work(folder);
  } finally {
    // The folder may have been given to a user, who could put a link into root's way.
    withRightsOf(statSync(folder), () => removeEntry(folder));
  }
}

function complaintsOf({ output, exit }: CommandResult): readonly string[] {
  return output.match(/(\[ALERT]|\bERROR |\bFATAL ).*/g) ?? [output || exit];
}

export async function validateHaproxy({ program }: Pick<Unit, 'program'>, cfg: string): Promise<void> {
  const result = await inScratchFolder((cwd) => {
    replaceFile(join(cwd, 'haproxy.cfg'), cfg);
    return runProgram(program, ['-c', '-f', 'haproxy.cfg'], { timeoutMs, cwd, readsAll: true });
  });
  if (!result.ok)
    throw refused(`${program} refuses the new haproxy.cfg; nothing was changed`, [
      ...complaintsOf(result),
      'The file needs HAProxy 2.4 or newer.',
    ]);
}

/** Whether HAProxy accepts the file if that user starts it. A line of --haproxy may name a file that only root can read. */
export async function isValidFor(user: Account, { program }: Unit, cfg: string): Promise<boolean> {
  const result = await inScratchFolder((cwd) => {
    replaceFile(join(cwd, 'haproxy.cfg'), cfg, user);
    giveTo(user, cwd);
    return runProgram(program, ['-c', '-f', 'haproxy.cfg'], {
      timeoutMs,
      cwd,
      asOwnerOf: cwd,
      readsAll: true,
    });
  });
  return result.ok;
}

export async function refuseOldPool({ program }: Pick<Unit, 'program'>, otherWay = ''): Promise<void> {
  const old = tooOldPgBouncer(
    (await runProgram(program, ['--version'], { timeoutMs, readsAll: true })).output,
  );
  if (old !== null)
    throw refused(`this host has PgBouncer ${old}, and the pool needs ${oldestPgBouncer} or newer`, [
      `Install it from the PostgreSQL project's repository${otherWay}.`,
    ]);
}

/** PgBouncer has no check of its file, and a reload hides errors. So a second one starts, without a TCP port. */
export async function validatePool(
  { program, pidFile, service }: Unit,
  user: Account,
  folder: string,
  contents: ReadonlyMap<string, string>,
): Promise<void> {
  await refuseOldPool({ program }, ', or give --no-pooler');
  const ini = contents.get('pgbouncer.ini') ?? '';
  if (pidFile !== null && !iniSettings(ini).get('pidfile'))
    throw refused(`${service.unit} starts PgBouncer in the background, which needs a pid file`, [
      `Add --set pidfile=${pidFile}`,
    ]);
  if (!succeedsAs(user, 'test', ['-x', nearestExisting(folder)]))
    throw refused(`PgBouncer runs as ${user.name}, who may not enter ${nearestExisting(folder)}`, [
      'Let that user enter the directory, or name another with --out.',
    ]);
  const started = new AbortController();
  const result = await inScratchFolder((scratch) => {
    const trial = [...contents.keys()].reduce(
      (text, name) => text.replaceAll(join(folder, name), join(scratch, name)),
      ini,
    );
    const apart = `listen_addr =\nunix_socket_dir = ${scratch}\npidfile =\nsyslog = 0\n`;
    for (const [name, text] of contents)
      replaceFile(join(scratch, name), name === 'pgbouncer.ini' ? `${trial}\n${apart}` : text, user);
    giveTo(user, scratch);
    let output = '';
    const onOutput = (text: string): void => {
      output += text;
      if (output.includes('process up')) started.abort();
    };
    const options = { timeoutMs, asOwnerOf: scratch, onOutput, signal: started.signal, readsAll: true };
    return runProgram(program, [join(scratch, 'pgbouncer.ini')], options);
  });
  if (!started.signal.aborted)
    throw wrongUsage('PgBouncer does not start with the new pgbouncer.ini; nothing was changed', [
      ...complaintsOf(result),
      'Correct the setting with --set, or forget it with --unset.',
    ]);
}
