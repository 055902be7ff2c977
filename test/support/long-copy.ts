/**
 * Simulates a copy that takes hours: the server's start waits for the test, while the master removes its old
 * WAL.
 */
import { existsSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { freshFolder } from '../../src/testbed/owned-folder.js';
import type { TestServer } from '../../src/testbed/server.js';
import { installation } from './failover-cluster.js';

/** A folder of PostgreSQL's programs in which pg_ctl blocks until `goOn` is called. */
export function heldStart(folder: string) {
  const place = freshFolder(folder, 'held');
  const [asked, free] = [join(place, 'asked'), join(place, 'free')];
  for (const name of readdirSync(installation.binDirectory))
    if (name !== 'pg_ctl') symlinkSync(join(installation.binDirectory, name), join(place, name));
  const real = join(installation.binDirectory, 'pg_ctl');
  const wait = `[ "$1" = --version ] || { : > ${asked}; while [ ! -e ${free} ]; do sleep 0.1; done; }`;
  writeFileSync(join(place, 'pg_ctl'), `#!/bin/sh\n${wait}\nexec ${real} "$@"\n`, { mode: 0o755 });
  return { binDirectory: place, isAsked: () => existsSync(asked), goOn: () => writeFileSync(free, '') };
}

/** Removes the old WAL that no slot retains. */
export async function removeOldWal(master: TestServer): Promise<void> {
  const keep = async (change: string) => {
    await master.query(`alter system ${change}`);
    await master.query('select pg_reload_conf()');
  };
  await keep('set wal_keep_size = 0');
  for (let i = 0; i < 4; i++) {
    await master.query('create table if not exists filler (); drop table filler');
    await master.query('select pg_switch_wal()');
    await master.query('checkpoint');
  }
  await keep('reset wal_keep_size');
}
