/** Stops the old server of a major upgrade. Clients cannot write meanwhile, so the stop may not take long. */
import { logicalConsumers } from '../../process/clean-stop.js';
import { learnLogFile } from '../../process/log-file.js';
import { endLogicalWalSenders } from '../../process/terminate.js';
import { stopTimeoutMs, type UpgradeContext } from './context.js';

/** The shutdown waits until each logical consumer has confirmed all WAL, which some never do. */
const consumerTimeoutMs = 5000;

/** Returns false if the server had to be stopped immediately, after shutdown_timeout. */
export async function stopOldServer({ dataDirectory, control, settings }: UpgradeContext): Promise<boolean> {
  await learnLogFile(dataDirectory).catch(() => undefined);
  const consumers = await logicalConsumers(settings().ownConninfo);
  const timer = setTimeout(
    () => void endLogicalWalSenders(dataDirectory, consumers).catch(() => undefined),
    consumerTimeoutMs,
  );
  try {
    await control.stop('fast', settings().shutdownTimeoutMs);
    return true;
  } catch {
    await control.stop('immediate', stopTimeoutMs);
    return false;
  } finally {
    clearTimeout(timer);
  }
}
