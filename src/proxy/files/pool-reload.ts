/** Compares a pgbouncer.ini with the settings of a running PgBouncer. Pure. */

/** A row of SHOW CONFIG. */
export interface ShownSetting {
  readonly key: string;
  readonly value: string | null;
  readonly default: string | null;
  readonly changeable: string;
}

/** The section [pgbouncer]. The last line for a name counts. */
export function iniSettings(ini: string): ReadonlyMap<string, string> {
  const section = ini.split(/^\[pgbouncer]$/m)[1] ?? '';
  return new Map(
    [...section.matchAll(/^(\w+) *=(.*)$/gm)].map(([, key = '', value = '']) => [key, value.trim()]),
  );
}

/** PgBouncer reads a number with a leading zero as octal, and shows it as decimal. */
function normalized(value: string | null): string {
  return /^0[0-7]+$/.test(value ?? '') ? String(Number.parseInt(value ?? '', 8)) : (value ?? '');
}

function differing(shown: readonly ShownSetting[], ini: string): readonly string[] {
  const wanted = iniSettings(ini);
  return shown
    .filter((row) => normalized(row.value) !== normalized(wanted.get(row.key) ?? row.default))
    .map(({ key }) => key);
}

/** A reload ignores these without an error. */
export function settingsNeedingRestart(shown: readonly ShownSetting[], ini: string): readonly string[] {
  return differing(
    shown.filter(({ changeable }) => changeable === 'no'),
    ini,
  );
}

/** PgBouncer shows these as they are written. In a managed pool, server_check_query has a checksum of its files. */
const comparable =
  /^(auth_(file|hba_file|type)|client_tls_sslmode|max_client_conn|default_pool_size|max_db_connections|server_check_query)$/;

/** False while the PgBouncer still runs with another file. */
export function hasLoaded(shown: readonly ShownSetting[], ini: string): boolean {
  const compared = shown.filter(({ key }) => comparable.test(key));
  return compared.length > 0 && differing(compared, ini).length === 0;
}
