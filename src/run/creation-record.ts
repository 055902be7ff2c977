/**
 * Records outside the data volume that the cluster exists, so that nodes without any data do not begin an empty one.
 * The record lies beside the password file. Its name has the first peer, because clusters may share that file.
 */
import { existsSync } from 'node:fs';
import { replaceFile } from '../process/files/durable.js';
import { messageOf } from '../text/error-text.js';
import type { Run } from './context.js';
import type { RunOptions } from './options.js';

export function recordPathOf({
  passwordFile,
  peers,
  self,
}: Pick<RunOptions, 'passwordFile' | 'peers' | 'self'>): string {
  const { host, port } = peers[0] ?? self;
  return `${passwordFile}.created-${host}-${port}`;
}

export const isRecorded = (options: RunOptions): boolean => existsSync(recordPathOf(options));

/** At every start of a node that has data, which also covers the clusters of earlier releases. */
export function recordCreation({ options, logger }: Run): void {
  if (options.createOnRequest || isRecorded(options)) return;
  try {
    replaceFile(
      recordPathOf(options),
      'While this file exists, nodes without data create no empty cluster.\n',
    );
  } catch (error) {
    // Another node may have been faster.
    if (options.mayCreate && !isRecorded(options))
      logger.warn(
        `after the loss of all volumes, the nodes would create an empty cluster (${messageOf(error)}); make the folder of --password-file writable, or give --no-create`,
      );
  }
}
