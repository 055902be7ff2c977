/** Puts conda-forge's PostgreSQL 17 on a host, by default where Debian's tools look for the package postgresql-17. */
import assert from 'node:assert/strict';
import { realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { gateFolder } from './gate-module.js';
import type { SystemdHost } from './systemd-hosts.js';

export const newBin = '/usr/lib/postgresql/17/bin';

export async function installNewerServer(host: SystemdHost, hostBin = newBin) {
  const binDirectory = process.env['PGKEEPER_HOSTS_NEW_BIN'];
  assert.ok(binDirectory, 'run this with npm run hosts');
  const [source, place] = [realpathSync(dirname(binDirectory)), dirname(hostBin)];
  await host.receive(source, place);
  const gate = gateFolder({ binDirectory, major: 17, version: '17' });
  if (gate !== null) await host.receive(join(gate, 'pg_keeper.so'), `${place}/lib/pg_keeper.so`);
  // The programs look for the time zones in the folder into which conda has installed them. It may be below /root.
  await host.run(`chmod o+x /root && mkdir -p '${dirname(source)}' && ln -s ${place} '${source}'`);
}
