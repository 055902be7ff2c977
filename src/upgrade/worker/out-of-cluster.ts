/** Runs the steps of a major upgrade for which the worker leaves the cluster. A step that fails is repeated. */
import { setTimeout as delay } from 'node:timers/promises';
import { isOutOfCluster, type Journal, journalOfNode } from '../../process/upgrade-journal.js';
import { maskedMessageOf } from '../../text/error-text.js';
import type { UpgradeContext } from './context.js';
import { MasterUpgrade } from './master.js';
import { StandbyUpgrade } from './standby.js';

const retryMs = 3000;

export function dueStepOf(dataDirectory: string, nodeName: string): Journal | null {
  const journal = journalOfNode(dataDirectory, nodeName);
  return journal !== null && isOutOfCluster(journal) ? journal : null;
}

/**
 * `isFresh`: this process has begun the upgrade. Resolves with true when the worker is to take part again, and
 * with false when a signal ends it.
 */
export function whileUpgrading(context: UpgradeContext, isFresh: boolean): Promise<boolean> {
  const { dataDirectory, logger } = context;
  const { nodeName } = context.settings();
  const [master, standby] = [new MasterUpgrade(context, isFresh), new StandbyUpgrade(context)];
  return context.outsideCluster(async () => {
    for (
      let due = dueStepOf(dataDirectory, nodeName);
      due !== null;
      due = dueStepOf(dataDirectory, nodeName)
    ) {
      try {
        await (due.upgrade.master === nodeName ? master : standby).step(due);
      } catch (error) {
        logger.warn(`a step of the upgrade failed, and is tried again: ${maskedMessageOf(error)}`);
        if (due.upgrade.master !== nodeName)
          await standby.report(due, maskedMessageOf(error)).catch(() => undefined);
        await delay(retryMs);
      }
    }
  });
}
