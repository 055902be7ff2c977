/** Gives the hosts what docs/guide.md assumes: the package and a shared mount. */
import { programVersion } from '../../src/terminal/version.js';
import type { SystemdHost } from './systemd-hosts.js';

export async function prepareEmptyHost(host: SystemdHost) {
  await host.receive(process.env['PGKEEPER_HOSTS_DEB'] ?? '', `/root/pgkeeper_${programVersion()}_amd64.deb`);
  await host.run(`set -e; apt-get -y purge postgresql-17
    mkdir -p /srv/share/backups; ln -s /srv/share/backups /mnt/backups`);
}
