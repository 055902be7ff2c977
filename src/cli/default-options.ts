/** Fills in the -D and --name that a host with one server does not need. */

import { resolve } from 'node:path';
import type { Command } from 'commander';
import { defaultName } from '../host/machine/default-name.js';
import { defaultNode, defaultServer } from '../host/machine/host-servers.js';
import { refuseImpliedForce } from './implied-force.js';

interface GivenOptions {
  readonly dataDirectory?: string;
  readonly name?: string;
  readonly force?: boolean;
  readonly fromBackup?: string;
  readonly fromPatroni?: string;
}

/** For `init` and `join`. Patroni's configuration has both values. */
export function completeNewNode(command: Command): void {
  const given = command.opts<GivenOptions>();
  if (given.fromPatroni !== undefined) return;
  const path = given.dataDirectory ?? defaultServer();
  const name = given.name ?? defaultName(resolve(path));
  const replaces = given.force === true && (command.name() === 'join' || given.fromBackup !== undefined);
  if (replaces && given.dataDirectory === undefined) refuseImpliedForce(path, name);
  command.setOptionValue('dataDirectory', path).setOptionValue('name', name);
}

/** For the commands that act on an existing node. */
export function completeNode(command: Command): void {
  command.setOptionValue('dataDirectory', command.opts<GivenOptions>().dataDirectory ?? defaultNode());
}
