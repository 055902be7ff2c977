/** Gives the hosts what docs/guide.md assumes: a source for apt, the package, root's ssh and a shared mount. */
import { join } from 'node:path';
import { programVersion } from '../../src/terminal/version.js';
import type { SystemdHost } from './systemd-hosts.js';

export async function prepareEmptyHost(host: SystemdHost) {
  await host.receive(process.env['PGKEEPER_HOSTS_DEB'] ?? '', `/root/pgkeeper_${programVersion()}_amd64.deb`);
  await host.run(`set -e; cd /srv/guide; cp /srv/old/*.deb .
    for file in *.deb; do
      name=$(echo "$file" | tr % _); [ "$name" = "$file" ] || mv "$file" "$name"
      dpkg-deb -f "$name"; echo "Filename: ./$name"; stat -c 'Size: %s' "$name"
      echo "SHA256: $(sha256sum "$name" | cut -c-64)"; echo
    done > Packages
    echo 'deb [trusted=yes] file:/srv/guide ./' > /etc/apt/sources.list
    apt-get update; apt-get -y purge postgresql-15; apt-get -y install openssh-server
    flock /srv/share sh -c '[ -e /srv/share/id_ed25519 ] || ssh-keygen -t ed25519 -N "" -f /srv/share/id_ed25519'
    install -D -m 600 -t ~/.ssh /srv/share/id_ed25519; cp /srv/share/id_ed25519.pub ~/.ssh/authorized_keys
    echo 'StrictHostKeyChecking accept-new' > ~/.ssh/config
    mkdir -p /srv/share/backups; ln -s /srv/share/backups /mnt/backups`);
  // The hosts have Debian 12, whose PgBouncer is too old. Debian 13's program finds its libraries only at this path.
  const proxies = process.env['PGKEEPER_HOSTS_PROXIES'] ?? '';
  await host.run(`mkdir -p '${proxies}'; chmod a+x /root`);
  await host.receive(proxies, proxies);
  await host.run(
    `dpkg-divert --no-rename /usr/sbin/pgbouncer && ln -s '${join(proxies, 'usr/sbin/pgbouncer')}' /usr/sbin/`,
  );
}
