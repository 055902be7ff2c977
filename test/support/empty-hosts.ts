/** Gives the hosts what docs/guide.md assumes: the package, root's ssh and a shared mount. */
import { programVersion } from '../../src/terminal/version.js';
import type { SystemdHost } from './systemd-hosts.js';

export async function prepareEmptyHost(host: SystemdHost) {
  await host.receive(process.env['PGKEEPER_HOSTS_DEB'] ?? '', `/root/pgkeeper_${programVersion()}_amd64.deb`);
  await host.run(`set -e; apt-get -y purge postgresql-17; apt-get -y install openssh-server
    flock /srv/share sh -c '[ -e /srv/share/id_ed25519 ] || ssh-keygen -t ed25519 -N "" -f /srv/share/id_ed25519'
    install -D -m 600 -t ~/.ssh /srv/share/id_ed25519; cp /srv/share/id_ed25519.pub ~/.ssh/authorized_keys
    echo 'StrictHostKeyChecking accept-new' > ~/.ssh/config
    mkdir -p /srv/share/backups; ln -s /srv/share/backups /mnt/backups`);
}
