/** The options of `pgkeeper upgrade`. */
import { isAbsolute, resolve } from 'node:path';
import type { ConnectionOptions } from '../../cluster/connection/connection-options.js';
import { valueProblem } from '../../settings/cluster/names.js';
import { wrongUsage } from '../../terminal/exit-codes.js';

export interface UpgradeOptions extends ConnectionOptions {
  readonly newBin?: string;
  readonly check?: boolean;
  readonly copy?: boolean;
  readonly acceptDataLoss?: boolean;
  readonly abort?: boolean;
  readonly masterIsDown?: boolean;
  readonly archiveCommand?: string;
  readonly keepArchive?: string;
  readonly dataDirectory?: string;
  readonly yes?: boolean;
  readonly dryRun?: boolean;
  readonly timeout: string;
  readonly json?: boolean;
}

export function newBinOf({ newBin }: Pick<UpgradeOptions, 'newBin'>): string {
  if (newBin === undefined || !isAbsolute(newBin))
    throw wrongUsage("--new-bin must be the absolute path of the new version's programs", [
      'It is the same on every host, such as /usr/lib/postgresql/18/bin.',
    ]);
  return resolve(newBin);
}

export function refuseBadOptions({ archiveCommand, keepArchive, masterIsDown, abort }: UpgradeOptions): void {
  if (masterIsDown === true && abort !== true) throw wrongUsage('--master-is-down needs --abort');
  const commands = { '--archive-command': archiveCommand, '--keep-archive': keepArchive };
  for (const [flag, command] of Object.entries(commands)) {
    if (command === undefined) continue;
    const problem = command.trim() === '' ? `${flag} needs a shell command` : valueProblem(flag, command);
    if (problem !== null) throw wrongUsage(problem);
  }
}
