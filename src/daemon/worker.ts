/** `pgkeeper worker`: runs the daemon, and waits outside the cluster during a stop or a major upgrade. */

import { resolve } from 'node:path';
import { setFlagsFromString } from 'node:v8';
import { usableSettings } from '../cluster/connection/usable-settings.js';
import { useTcpRoutes } from '../postgres/client/tcp-route.js';
import { actAsOwnerOf, becomeOwnerOf } from '../process/become-owner.js';
import { findTcpRoute } from '../process/lost-socket.js';
import { optimizeLate } from '../process/optimize-late.js';
import { followPasswordChange } from '../process/password-change.js';
import { localPlatform } from '../process/platform.js';
import { claimDataDirectory } from '../process/single-worker.js';
import { isMarkedStopped } from '../process/stop-mark.js';
import { givenDataPath, isLockedOut, type LoadRequest, loadSettings } from '../settings/load.js';
import { type ExitCode, exitCodes, refused } from '../terminal/exit-codes.js';
import { howTo } from '../text/platform-advice.js';
import type { UpgradeContext } from '../upgrade/worker/context.js';
import { dueStepOf, whileUpgrading } from '../upgrade/worker/out-of-cluster.js';
import { Daemon } from './daemon.js';
import { outsideCluster, startAgain, whileStopped } from './stopped-node.js';
import { hostOf } from './worker-host.js';
import { refuseWrongDirectory } from './wrong-directory.js';

/** Runs until a signal ends it. */
export async function runWorker(asked: LoadRequest, handover = false): Promise<ExitCode> {
  let request = asked;
  let daemon: Daemon | null = null;
  // By default SIGHUP would end the process. The next daemon makes up for one that came after the settings were read.
  let isReloadDue = false;
  process.on('SIGHUP', () => {
    isReloadDue ||= daemon === null;
  });
  // Otherwise V8 discards the bytecode of rarely used code, such as an election, and has to compile it again
  // during a failover.
  setFlagsFromString('--no-flush-bytecode');
  // Otherwise V8 compacts an idle heap three times in a row, every minute or two. Among a hundred running backends
  // that takes longer than the lease. A full collection now comes only when the heap has grown.
  setFlagsFromString('--no-incremental-marking');
  // On a busy host, each collection would wait until its other threads get the CPU.
  setFlagsFromString('--no-parallel-scavenge');
  // Otherwise the heap for new objects grows to 32 MB, although nearly all of them die at once.
  setFlagsFromString('--semi-space-growth-factor=1');
  // Its machine code takes 3 MB, and is no faster than bytecode for a process that wakes with cold caches.
  setFlagsFromString('--no-sparkplug');
  optimizeLate();
  useTcpRoutes(findTcpRoute, 'worker');
  const given = givenDataPath(request);
  if (given !== undefined) actAsOwnerOf(given);
  let loaded = await loadSettings({ ...request, finishesCopies: true });
  // The server may have replayed a prepared change of the password while no worker ran.
  if (isLockedOut(loaded.server) && (await followPasswordChange(loaded.ownConninfo, [], false)) !== null)
    loaded = await loadSettings({ ...request, finishesCopies: true });
  let settings = usableSettings(loaded);
  const dataDirectory = settings.dataDirectory ?? '';
  // Root's own shell commands run as root, and its file may get one later.
  if (settings.callersCommands === undefined && request.configFile === null) becomeOwnerOf(dataDirectory);
  else actAsOwnerOf(dataDirectory);
  try {
    process.chdir(process.cwd());
  } catch {
    // No child process could start in a directory that only root may enter.
    request = { ...request, configFile: request.configFile && resolve(request.configFile) };
    process.chdir('/');
  }
  // `pgkeeper start` renames the mark as soon as it sees the claim.
  const wasStopped = isMarkedStopped(dataDirectory);
  if (!(await claimDataDirectory(dataDirectory, async () => daemon?.beforeUnitStop())))
    throw refused(`another worker runs for ${settings.dataDirectory} on this host`, [
      `To start this one instead, stop that one first (${howTo('stop-worker', localPlatform(dataDirectory))}).`,
    ]);
  await refuseWrongDirectory(loaded, settings);
  const host = hostOf(
    () => daemon?.settings ?? settings,
    (note) => daemon?.note(note),
  );
  const reloadSettings = async (): Promise<void> => {
    loaded = await loadSettings({ ...request, finishesCopies: true });
    settings = usableSettings(loaded);
  };
  // True once this process has left the cluster, for a stop, an upgrade or new addresses.
  let hasLeft = false;
  for (;;) {
    if (dueStepOf(dataDirectory, settings.nodeName) !== null) {
      const context: UpgradeContext = {
        ...host,
        dataDirectory,
        settings: () => settings,
        reloadSettings,
        startAgain: () => startAgain({ ...host, dataDirectory, nodeName: settings.nodeName }),
        outsideCluster: (work) =>
          outsideCluster(host, settings, { title: 'upgrading', status: 'major upgrade' }, work),
      };
      if (!(await whileUpgrading(context, hasLeft))) return exitCodes.done;
      await reloadSettings();
    }
    if (isMarkedStopped(dataDirectory) || (wasStopped && !hasLeft)) {
      if (!(await whileStopped(host, settings, hasLeft))) return exitCodes.done;
      await reloadSettings();
    }
    daemon = new Daemon(request, loaded, host, settings, handover);
    const running = daemon.run();
    if (isReloadDue) daemon.reload();
    isReloadDue = false;
    const outcome = await running;
    if (outcome !== 'leaves-cluster') return outcome;
    settings = daemon.settings;
    daemon = null;
    hasLeft = true;
  }
}
