/** The steps of `pgkeeper password` on a cluster whose nodes share one host, and so one password file. */
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { readFileOrEmpty } from '../../src/process/read-file-or-empty.js';
import type { TestNode } from '../../src/testbed/cluster.js';
import { until } from '../../src/testbed/until.js';
import type { InstalledCluster } from './installed-cluster.js';

export const newPasswordFile = ({ folder }: InstalledCluster): string => join(folder, 'new-password');

export async function preparePassword(
  cluster: InstalledCluster,
  node: TestNode,
  password: string,
): Promise<void> {
  writeFileSync(newPasswordFile(cluster), `${password}\n`);
  await cluster.run(node, 'password', 'prepare', '--password-file', newPasswordFile(cluster));
}

/** `field` is the password as the file has it. */
export async function untilPasswordIs({ passfile }: InstalledCluster, field: string): Promise<void> {
  await until(
    'the change has ended',
    () => readFileOrEmpty(passfile) === `*:*:*:pgkeeper:${field}\n` && !existsSync(`${passfile}.next`),
  );
}
