/** The step of `init` and `join` that gives a node's host its HAProxy and its pool. */

import type { Session } from '../../cluster/connection/session.js';
import { haproxyService, poolService } from '../../process/systemd/proxy-units.js';
import { refused } from '../../terminal/exit-codes.js';
import { isRoot, type ServerOwner } from '../host/owner.js';
import type { Step } from '../host/plan.js';
import { runInstall } from './install/install.js';
import { readUnit } from './install/units.js';
import { defaultProxyOptions } from './options.js';

export interface PoolHost {
  readonly owner: ServerOwner;
  /** The node's address. */
  readonly host: string;
  /** The value of --timeout. */
  readonly timeout: string;
  /** For `join`, an open session on the master, whose options this host takes over. */
  readonly master: Session | null;
  /** For `init` on an unused server, the nodes' networks. Every role may then log in from there with its password. */
  readonly clientNetworks: readonly string[];
}

export interface PoolPlan {
  /**
   * Runs when the node is registered. `login` is a conninfo for the local server, and is used with the owner's rights.
   * On the first node it must be a superuser's.
   */
  readonly stepWith: (login: () => string) => Step;
  readonly notes: readonly string[];
}

/** Changes nothing. Refuses a host that lacks a package, or on which a port is in use. */
export async function planNodePool({ owner, timeout }: PoolHost): Promise<PoolPlan> {
  if (!isRoot()) throw refused('only root can install the pool', ['Run this with sudo.']);
  for (const service of [haproxyService, poolService]) await readUnit(service);
  const stepWith = (login: () => string): Step => ({
    text: 'run HAProxy and PgBouncer as services, and register the pool',
    run: async () => {
      const options = { ...defaultProxyOptions, pooler: true, timeout, actsAs: owner, dbname: login() };
      await runInstall(options, (name) => name === 'pooler');
    },
  });
  return { stepWith, notes: [] };
}
