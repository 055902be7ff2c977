// Builds the root file system of the test hosts with debootstrap, from this machine's Debian mirror.
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const suite = 'bookworm';
// There is no dbus, because pgkeeper must not need it.
const tools = 'systemd,systemd-sysv,sudo,procps,iproute2,locales,perl,ca-certificates,curl';
const serverPackages = ['postgresql-15', 'postgresql-client-15', 'libpq5'];

function output(program, args) {
  const env = { ...process.env, DEBIAN_FRONTEND: 'noninteractive' };
  return execFileSync(program, args, { encoding: 'utf8', env, maxBuffer: 100_000_000, stdio: 'pipe' });
}

function aptSources() {
  const lines = output('apt-get', [
    'indextargets',
    '--no-release-info',
    '--format',
    '$(REPO_URI) $(RELEASE)',
  ]);
  const sources = [...new Set(lines.trim().split('\n'))].map((line) => line.split(' '));
  const wanted = sources.filter(([, release]) => release === suite || release === `${suite}-security`);
  if (!wanted.some(([, release]) => release === suite))
    throw new Error(`apt on this machine has no source for Debian ${suite}; run apt-get update on Debian 12`);
  return wanted;
}

/**
 * The image has the older of the two minor versions that Debian offers, and no cluster. The packages of both
 * versions are in /srv/old and /srv/new. Returns its path.
 */
export function baseImage(folder) {
  const [root, done] = [join(folder, 'root'), join(folder, 'complete')];
  if (existsSync(done)) return root;
  console.log('Building the Debian image of the hosts. This takes a few minutes, once.');
  const sources = aptSources();
  mkdirSync(folder, { recursive: true });
  output('rm', ['-rf', '--one-file-system', root]);
  const [mirror] = sources.find(([, release]) => release === suite);
  // debootstrap mounts /proc below the root. In a mount namespace of its own, no mount can outlast it.
  const isolated = (...words) => output('unshare', ['--mount', ...words]);
  const inside = (script) => isolated('chroot', root, 'sh', '-ec', script);
  isolated('debootstrap', '--variant=minbase', `--include=${tools}`, suite, root, mirror);

  const write = (path, text, mode = 0o644) => {
    mkdirSync(join(root, path, '..'), { recursive: true });
    writeFileSync(join(root, path), text, { mode });
  };
  write('etc/apt/sources.list', sources.map(([uri, release]) => `deb ${uri} ${release} main\n`).join(''));
  const access = output('apt-config', ['dump']).match(/^Acquire::(Check-|https?::).*$/gm) ?? [];
  write('etc/apt/apt.conf.d/90access', `${access.join('\n')}\n`);
  write('etc/postgresql-common/createcluster.d/no-main.conf', 'create_main_cluster = false\n');
  write('usr/sbin/policy-rc.d', '#!/bin/sh\nexit 101\n', 0o755);
  inside('apt-get update');
  const versions = inside('apt-cache madison postgresql-15 | cut -d"|" -f2 | sort -Vu').trim().split(/\s+/);
  const pinned = (version) => serverPackages.map((name) => `${name}=${version}`).join(' ');
  inside(`apt-get -y --no-install-recommends install ${pinned(versions[0])}`);
  for (const [name, version] of Object.entries({ old: versions[0], new: versions.at(-1) }))
    inside(`mkdir /srv/${name}; cd /srv/${name}; apt-get download ${pinned(version)}`);
  inside('apt-get clean');
  for (const path of ['usr/sbin/policy-rc.d', 'etc/postgresql-common/createcluster.d/no-main.conf'])
    rmSync(join(root, path));
  // The hosts reach only each other.
  for (const path of ['etc/machine-id', 'etc/resolv.conf', 'etc/apt/sources.list']) write(path, '');
  writeFileSync(done, `${versions.join(' ')}\n`);
  return root;
}
