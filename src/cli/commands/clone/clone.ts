/**
 * `pgkeeper clone`: makes a local data directory a standby of a running server. preparation.ts checks the
 * source and the target first. Old data is moved aside, and only after the copy is complete.
 */

import { join } from 'node:path';
import { guardArchive } from '../../../host/node/archive-guard.js';
import { CopyDisplay } from '../../../host/standby/copy-display.js';
import { KeptWal } from '../../../host/standby/kept-wal.js';
import { upstreamOf } from '../../../host/standby/source.js';
import { copyStandby } from '../../../host/standby/standby-copy.js';
import type { CloneTarget } from '../../../host/standby/target.js';
import { parseTarget } from '../../../postgres/client/connect.js';
import { actAsOwnerOf } from '../../../process/become-owner.js';
import type { CopyOutcome } from '../../../process/copy/base-copy.js';
import { removeEntry } from '../../../process/files/durable.js';
import { knownNodes } from '../../../process/known-nodes.js';
import { type ExitCode, exitCodes } from '../../../terminal/exit-codes.js';
import { formatBytes, printJson, printStderr } from '../../../terminal/output.js';
import type { CloneOptions } from './options.js';
import { prepareClone } from './preparation.js';
import { type Registered, registerClone } from './register.js';

const noSlotHint = 'With --no-slot, the copy needs none, and depends on wal_keep_size.';

export async function runClone(options: CloneOptions): Promise<ExitCode> {
  const ready = await prepareClone(options);
  const { target, source, name, plan, binDirectory, command } = ready;
  actAsOwnerOf(target.dataDirectory);
  const keepsWal = options.register === true && options.slot === undefined;
  const kept = keepsWal
    ? await KeptWal.on(upstreamOf(source, null), target.dataDirectory, [noSlotHint])
    : null;
  try {
    const display = new CopyDisplay();
    const { host, port } = parseTarget(source.conninfo);
    printStderr(
      `copying ${host}:${port} (${formatBytes(source.bytes) ?? 'size unknown'}) to ${target.dataDirectory}`,
    );
    const configure = (folder: string): void => {
      const configFile = target.configFile ?? join(folder, 'postgresql.conf');
      if (options.register === true || knownNodes(folder).some((node) => node.name === name))
        guardArchive({ folder, configFile, binDirectory, isGatePending: false, startsAsNode: true });
    };
    const outcome = await copyStandby(
      source,
      target,
      { ...plan, name, binDirectory, command, isCommandGiven: options.cloneCommand !== undefined, configure },
      display,
    );
    // Report the old data now, because starting the server may still fail.
    const old = keepOrRemove(outcome.old, options.removeOld === true);
    if (old !== null) printStderr(`the old data is in ${old}; remove it when you do not need it any more`);
    const registered = options.register
      ? await registerClone({ source, target, name, binDirectory, options, slot: plan.slot })
      : null;
    return finish(options, target, name, { ...outcome, old }, registered, display);
  } finally {
    kept?.end();
  }
}

function finish(
  options: CloneOptions,
  target: CloneTarget,
  name: string,
  outcome: CopyOutcome,
  registered: Registered | null,
  display: CopyDisplay,
): ExitCode {
  const { dataDirectory, configFile } = target;
  const { old } = outcome;
  printStderr(
    `${dataDirectory} is a standby named ${name} now, by ${outcome.how}, in ${Math.round(display.tookMs / 1000)} s`,
  );
  if (registered === null) {
    const place = configFile === null ? `-D ${dataDirectory}` : `its service (configuration: ${configFile})`;
    printStderr(
      `next: start the server (${place}) and its worker, then pgkeeper add-node ${name} CONNINFO, if it is not registered already`,
    );
  } else printStderr(registered.sentence);
  if (options.json === true)
    printJson({
      node: name,
      dataDirectory,
      how: outcome.how,
      bytes: display.doneBytes,
      tookMs: Math.round(display.tookMs),
      old,
      registered: registered?.registered ?? false,
      voting: registered?.voting ?? false,
    });
  return registered?.exitCode ?? exitCodes.done;
}

function keepOrRemove(old: string | null, remove: boolean): string | null {
  if (old === null || !remove) return old;
  removeEntry(old);
  return null;
}
