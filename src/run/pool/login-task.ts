/** Gives the cluster the pools' login with the password of --pool-password-file, when this node is master. */
import { existsSync } from 'node:fs';
import { isRunning, isStandby } from '../../host/node/local-server.js';
import { fetchPoolPassword, installPoolLogin, poolRole } from '../../postgres/upkeep/pool-login.js';
import { isUpgrading } from '../../process/upgrade-journal.js';
import { workerLogin } from '../../process/worker-login.js';
import { lastingPasswordInFile } from '../../terminal/given-password.js';
import type { Run } from '../context.js';
import type { RunOptions } from '../options.js';
import { asSuperuser } from '../superuser.js';
import type { PeriodicTask } from '../tasks.js';

/** Null while the file is missing. A pool may write it at its first start. */
export function givenPoolPassword({ poolPasswordFile: file }: RunOptions): string | null {
  return file === undefined || !existsSync(file) ? null : lastingPasswordInFile(file, '--pool-password-file');
}

/** The password that the workers use, or null. */
export function installedPoolPassword({ dataDirectory }: RunOptions): Promise<string | null> {
  return fetchPoolPassword(workerLogin(dataDirectory)).catch(() => null);
}

export function poolLoginTask({ options, logger }: Run): PeriodicTask {
  const { dataDirectory } = options;
  let rounds = 0;
  let installed: string | null = null;
  return {
    topic: 'login',
    fix: 'remove the cause; the master tries again every 10 s',
    retryMs: 10_000,
    perform: async () => {
      const password = givenPoolPassword(options);
      // A failover can lose the change, so each term as master looks again.
      if (isStandby(dataDirectory)) [rounds, installed] = [0, null];
      // The first round is left to the promotion, and the second to the SQL objects.
      else if (rounds < 2) rounds += 1;
      else if (password !== null && password !== installed) {
        if (!isRunning(dataDirectory) || isUpgrading(dataDirectory)) return;
        if ((await installedPoolPassword(options)) !== password) {
          await asSuperuser(dataDirectory, ({ client }) => installPoolLogin(client, password));
          logger.info(`installed the role ${poolRole}, with which the pools look up their clients`);
        }
        installed = password;
      }
    },
  };
}
