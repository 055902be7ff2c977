// Builds the root file system of the test hosts with debootstrap, from this machine's Debian mirror.
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { bootstrap } from '../debian-root.mjs';

// There is no dbus, because pgkeeper must not need it.
const tools = 'systemd,systemd-sysv,sudo,procps,iproute2,locales,perl,ca-certificates,curl';
const serverPackages = ['postgresql-15', 'postgresql-client-15', 'libpq5'];
const downloads = {
  patroni: 'patroni python3-etcd etcd-server haproxy',
  pgbackrest: 'pgbackrest',
  guide: 'haproxy pgbouncer pgbackrest cron openssh-server',
};

/**
 * The image has the older of the two minor versions that Debian offers, and no cluster. The packages of both
 * versions are in /srv/old and /srv/new, and each entry of `downloads` in /srv/NAME. Returns its path.
 */
export function baseImage(folder) {
  const [root, done] = [join(folder, 'root'), join(folder, 'complete')];
  if (existsSync(done) && Object.keys(downloads).every((name) => existsSync(join(root, 'srv', name))))
    return root;
  console.log('Building the Debian image of the hosts. This takes a few minutes, once.');
  const { inside, write } = bootstrap('bookworm', root, tools);
  const versions = inside('apt-cache madison postgresql-15 | cut -d"|" -f2 | sort -Vu').trim().split(/\s+/);
  const pinned = (version) => serverPackages.map((name) => `${name}=${version}`).join(' ');
  inside(`apt-get -y --no-install-recommends install ${pinned(versions[0])}`);
  for (const [name, version] of Object.entries({ old: versions[0], new: versions.at(-1) }))
    inside(`mkdir /srv/${name}; cd /srv/${name}; apt-get download ${pinned(version)}`);
  for (const [name, packages] of Object.entries(downloads))
    inside(`apt-get clean; apt-get -y --no-install-recommends --download-only install ${packages}
      mkdir /srv/${name}; mv /var/cache/apt/archives/*.deb /srv/${name}; apt-get clean`);
  for (const path of ['usr/sbin/policy-rc.d', 'etc/postgresql-common/createcluster.d/no-main.conf'])
    rmSync(join(root, path));
  // The hosts reach only each other.
  for (const path of ['etc/machine-id', 'etc/resolv.conf', 'etc/apt/sources.list']) write(path, '');
  writeFileSync(done, `${versions.join(' ')}\n`);
  return root;
}
