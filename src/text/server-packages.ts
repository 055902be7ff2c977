/** The commands that install further parts of a packaged PostgreSQL. */

export interface ServerPackages {
  /** Installs dblink. */
  readonly contrib: string;
  /** Installs a compiler, make, PGXS and the server's headers. */
  readonly buildTools: string;
}

/** Null unless the folder is that of Debian's packages, of the PostgreSQL project's RPMs, or of Red Hat's. */
export function serverPackages(binDirectory: string): ServerPackages | null {
  const debian = /^\/usr\/lib\/postgresql\/(\d+)\/bin\/?$/.exec(binDirectory)?.[1];
  if (debian !== undefined)
    return {
      contrib: `apt-get install --reinstall postgresql-${debian}`,
      buildTools: `apt-get install gcc make postgresql-server-dev-${debian}`,
    };
  const major = /^\/usr\/pgsql-(\d+)\/bin\/?$/.exec(binDirectory)?.[1];
  if (major === undefined && !/^(\/usr)?\/bin\/?$/.test(binDirectory)) return null;
  // The compiler flags of these builds name files of redhat-rpm-config.
  return {
    contrib: `dnf install postgresql${major ?? ''}-contrib`,
    buildTools: `dnf install gcc make redhat-rpm-config postgresql${major ?? '-server'}-devel`,
  };
}
