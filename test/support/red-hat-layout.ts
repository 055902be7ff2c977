/** Gives a Debian host the paths and the unit of the PostgreSQL project's RPMs. It is no real RHEL, and has no SELinux. */
import { join } from 'node:path';
import type { SystemdHost } from './systemd-hosts.js';

export const redHat = { data: '/var/lib/pgsql/15/data', unit: 'postgresql-15.service' } as const;
export const redHatBin = '/usr/pgsql-15/bin';

export function packageUnit(binDirectory: string, dataDirectory: string): string {
  return `[Unit]
Description=PostgreSQL of the package
After=network-online.target

[Service]
Type=notify
User=postgres
Group=postgres
Environment=PGDATA=${dataDirectory}/
OOMScoreAdjust=-1000
Environment=PG_OOM_ADJUST_FILE=/proc/self/oom_score_adj
Environment=PG_OOM_ADJUST_VALUE=0
ExecStartPre=${binDirectory}/postgresql-15-check-db-dir \${PGDATA}
ExecStart=${binDirectory}/postmaster -D \${PGDATA}
ExecReload=/bin/kill -HUP $MAINPID
KillMode=mixed
KillSignal=SIGINT
TimeoutStartSec=0
TimeoutStopSec=1h

[Install]
WantedBy=multi-user.target
`;
}

const tools = (name: string): string => join(process.env['PGKEEPER_HOSTS_TOOLS'] ?? '', name);

async function unpack(host: SystemdHost, name: 'rpm' | 'compiler'): Promise<void> {
  await host.receive(tools(name), `/srv/${name}`);
  await host.run(`for deb in /srv/${name}/*.deb; do
    dpkg-deb --fsys-tarfile $deb | tar -x -C / --keep-directory-symlink --skip-old-files; done; ldconfig`);
}

/** The data directory is empty and the unit is disabled, as after the installation of the server's RPM. */
export async function installRedHatLayout(host: SystemdHost, release: string): Promise<void> {
  await unpack(host, 'rpm');
  const rpms: Record<string, string> = JSON.parse(process.env['PGKEEPER_HOSTS_RPMS'] ?? '{}');
  for (const [name, file] of Object.entries(rpms)) await host.receive(file, `/srv/${name}.rpm`);
  await host.run(`set -e
    systemctl disable --now postgresql
    rm /lib/systemd/system/postgresql*.service /lib/systemd/system-generators/postgresql-generator /etc/init.d/postgresql
    mv /usr/lib/postgresql/15 /usr/pgsql-15
    ln -sf ${redHatBin}/psql /usr/bin/psql
    install -d -m 700 -o postgres -g postgres /var/lib/pgsql /var/lib/pgsql/15 ${redHat.data}
    usermod -d /var/lib/pgsql postgres
    printf '#!/bin/sh\\ngrep -qx 15 "$1/PG_VERSION"\\n' > ${redHatBin}/postgresql-15-check-db-dir
    chmod +x ${redHatBin}/postgresql-15-check-db-dir
    printf %s '${packageUnit(redHatBin, redHat.data)}' > /usr/lib/systemd/system/${redHat.unit}
    systemctl daemon-reload
    rpm -i --nodeps /srv/${release}.rpm`);
}

/** The usual first steps with the RPMs. */
export const startPackageServer = `cd / && sudo -u postgres ${redHatBin}/initdb --no-sync -A peer --auth-host scram-sha-256 -D ${redHat.data} && systemctl enable --now ${redHat.unit}`;

/** Stands for "dnf install gcc make postgresql15-devel". */
export async function installBuildTools(host: SystemdHost): Promise<void> {
  await unpack(host, 'compiler');
  const folder = await host.run(`${redHatBin}/pg_config --includedir-server`);
  await host.run(`mkdir -p ${folder}`);
  await host.receive(tools('headers'), folder);
}
