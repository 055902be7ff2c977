// Builds the root file systems of the test hosts with debootstrap, from this machine's Debian mirror.
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { bootstrap } from '../debian-root.mjs';

// There is no dbus, because pgkeeper must not need it.
const tools = 'systemd,systemd-sysv,sudo,procps,iproute2,locales,perl,ca-certificates,curl';

export const debian12 = {
  suite: 'bookworm',
  major: 15,
  downloads: { patroni: 'patroni python3-etcd etcd-server haproxy', pgbackrest: 'pgbackrest' },
};
export const debian13 = {
  suite: 'trixie',
  major: 17,
  downloads: { apt: 'nodejs haproxy pgbouncer pgbackrest cron openssh-server' },
};

/** Makes /srv/apt, with the installed server's packages, a source for apt. apt would decode a % in a file's name. */
const indexScript = `cd /srv/apt; cp /srv/old/*.deb .
  for file in *.deb; do
    name=$(echo "$file" | tr % _); [ "$name" = "$file" ] || mv "$file" "$name"
    dpkg-deb -f "$name"; echo "Filename: ./$name"; stat -c 'Size: %s' "$name"
    echo "SHA256: $(sha256sum "$name" | cut -c-64)"; echo
  done > Packages
  echo 'deb [trusted=yes] file:/srv/apt ./' > /etc/apt/sources.list
  apt-get update`;

/**
 * The image has the oldest minor version that Debian offers, and no cluster. The packages of that version and of the
 * newest are in /srv/old and /srv/new, and each entry of `downloads` in /srv/NAME. Returns its path.
 */
export function baseImage(folder, release) {
  const { suite, major, downloads } = release;
  const [root, done] = [join(folder, suite), join(folder, `${suite}.complete`)];
  if (existsSync(done) && readFileSync(done, 'utf8') === JSON.stringify(release)) return root;
  console.log(`Building the hosts' image of Debian ${suite}. This takes a few minutes, once.`);
  rmSync(done, { force: true });
  const { inside, write } = bootstrap(suite, root, tools);
  const versions = inside(`apt-cache madison postgresql-${major} | cut -d"|" -f2 | sort -Vu`)
    .trim()
    .split(/\s+/);
  const serverPackages = [`postgresql-${major}`, `postgresql-client-${major}`, 'libpq5'];
  const pinned = (version) => serverPackages.map((name) => `${name}=${version}`).join(' ');
  inside(`apt-get -y --no-install-recommends install ${pinned(versions[0])}`);
  for (const [name, version] of Object.entries({ old: versions[0], new: versions.at(-1) }))
    inside(`mkdir /srv/${name}; cd /srv/${name}; apt-get download ${pinned(version)}`);
  for (const [name, packages] of Object.entries(downloads))
    inside(`apt-get clean; apt-get -y --no-install-recommends --download-only install ${packages}
      mkdir /srv/${name}; mv /var/cache/apt/archives/*.deb /srv/${name}; apt-get clean`);
  // The hosts reach only each other.
  for (const path of ['etc/machine-id', 'etc/resolv.conf', 'etc/apt/sources.list']) write(path, '');
  if ('apt' in downloads) inside(indexScript);
  for (const path of ['usr/sbin/policy-rc.d', 'etc/postgresql-common/createcluster.d/no-main.conf'])
    rmSync(join(root, path));
  writeFileSync(done, JSON.stringify(release));
  return root;
}
