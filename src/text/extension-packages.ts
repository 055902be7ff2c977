/** The packages of well-known extensions. */

/** Debian's package and the PostgreSQL project's RPM. `#` stands for the major version. */
const packages: readonly (readonly [extension: RegExp, debian: string, rpm: string | null])[] = [
  // The names of its RPMs have PostGIS's own version.
  [/^(postgis(_\w+)?|address_standardizer)$/, 'postgresql-#-postgis-3', null],
  [/^vector$/, 'postgresql-#-pgvector', 'pgvector_#'],
  [/^pg_cron$/, 'postgresql-#-cron', 'pg_cron_#'],
  [/^pg_partman$/, 'postgresql-#-partman', 'pg_partman_#'],
  [/^pg_repack$/, 'postgresql-#-repack', 'pg_repack_#'],
  [/^hypopg$/, 'postgresql-#-hypopg', 'hypopg_#'],
  [/^pgaudit$/, 'postgresql-#-pgaudit', null],
  [/^(\w+_)?plpython3u$/, 'postgresql-plpython3-#', 'postgresql#-plpython3'],
  [/^(\w+_)?plperlu?$/, 'postgresql-plperl-#', 'postgresql#-plperl'],
  [/^pltclu?$/, 'postgresql-pltcl-#', 'postgresql#-pltcl'],
];

/** Null if the package is not known, or if the programs in `binDirectory` come from none. */
export function extensionInstallLine(extension: string, binDirectory: string): string | null {
  const [, debian, rpm] = packages.find(([pattern]) => pattern.test(extension)) ?? [];
  const [, ofDebian, ofRpm] =
    /^\/usr\/(?:lib\/postgresql\/(\d+)|pgsql-(\d+))\/bin\/?$/.exec(binDirectory) ?? [];
  if (debian && ofDebian) return `apt install ${debian.replace('#', ofDebian)}`;
  return rpm && ofRpm ? `dnf install ${rpm.replace('#', ofRpm)}` : null;
}
