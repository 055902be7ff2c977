/** `pgkeeper update-proxies`, which the worker runs after a change of the cluster. */

import { isRoot } from '../../../host/machine/owner.js';
import { accountOwning } from '../../../process/accounts.js';
import { switchUser } from '../../../process/change-user.js';
import { installedProxyFolder } from '../../../process/systemd/proxy-units.js';
import { CommandFailure, type ExitCode, exitCodes, wrongUsage } from '../../../terminal/exit-codes.js';
import { print } from '../../../terminal/output.js';
import { maskedMessageOf } from '../../../text/error-text.js';
import { requestVariable, type UpdateRequest, type UpdateResult } from '../../files/managed.js';
import { defaultProxyOptions, type ProxyRequest, requestOf } from '../options.js';
import { readSaved, type Saved } from '../saved-options.js';
import { applyUpdate } from './apply-update.js';
import { Postponed, planUpdate } from './plan-update.js';
import { tryUpdateLock } from './update-lock.js';

export async function runUpdateProxies(): Promise<ExitCode> {
  const request = process.env[requestVariable];
  if (request === undefined)
    throw wrongUsage('only a worker runs this command', ['Run pgkeeper proxy-config --install.']);
  const result = await update(JSON.parse(request)).catch((error: unknown): UpdateResult => {
    const hints = error instanceof CommandFailure ? error.hints.slice(0, 1) : [];
    const why = [maskedMessageOf(error), ...hints].join(': ');
    return { state: error instanceof Postponed ? 'postponed' : 'failed', why };
  });
  print(JSON.stringify(result));
  return exitCodes.done;
}

async function update({ conninfo, dataDirectory }: UpdateRequest): Promise<UpdateResult> {
  if (isRoot()) {
    const owner = accountOwning(dataDirectory);
    if (owner === null) throw new Error(`${dataDirectory} has no ordinary owner`);
    switchUser(owner);
  }
  const folder = installedProxyFolder();
  const requestIn = (saved: Saved): ProxyRequest =>
    requestOf({ ...defaultProxyOptions, ...saved.options, out: folder, timeout: '' });
  const release = await tryUpdateLock(requestIn(readSaved(folder)));
  if (release === null) throw new Postponed('proxy-config --install is running');
  try {
    const saved = readSaved(folder);
    const request = requestIn(saved);
    const { loaded = {} } = saved.installation ?? {};
    if (!('haproxy' in loaded) || (request.poolPort !== null && !('pgbouncer' in loaded)))
      throw new Error('the last proxy-config --install did not finish');
    return await applyUpdate(await planUpdate(conninfo, request, saved));
  } finally {
    release();
  }
}
