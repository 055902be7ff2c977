/**
 * Passes a conninfo to a PostgreSQL program without putting secrets on the command line, which everybody can
 * read. The password goes into the environment. Secrets without a variable (sslpassword) go into a service
 * file that only the program's user can read. The file is removed when the program exits.
 */

import { chownSync, mkdtempSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { formatConninfo, parseConninfo, secretKeywords } from '../core/formats/conninfo.js';
import { resolveKeywords, withoutService } from '../postgres/client/connection-parameters.js';
import { withoutLimits } from '../postgres/client/session-settings.js';
import { removeScratch } from './files/scratch.js';

export interface ProgramAccess {
  /** The conninfo for the program's command line. */
  readonly conninfo: string;
  readonly environment: Readonly<Record<string, string>>;
}

/**
 * Defaults for programs that have no timeout of their own. With them the kernel detects a lost host within
 * half a minute. Values in the conninfo take precedence.
 */
const lifeSigns: Readonly<Record<string, string>> = {
  connect_timeout: '10',
  keepalives: '1',
  keepalives_idle: '10',
  keepalives_interval: '5',
  keepalives_count: '3',
  tcp_user_timeout: '25000',
};

const serviceName = 'pgkeeper';

/** Calls `work` with the conninfo and environment for a program that runs as the owner of `asOwnerOf`. */
export async function withProgramAccess<T>(
  conninfo: string,
  asOwnerOf: string,
  work: (access: ProgramAccess) => Promise<T>,
): Promise<T> {
  // The program may run as another user, who has another service file.
  const parsed = parseConninfo(withoutService(conninfo));
  if (parsed.kind !== 'parsed') throw new Error(parsed.message);
  const open = new Map([...Object.entries(lifeSigns), ...parsed.keywords]);
  const resolved = resolveKeywords(conninfo);
  open.set('options', withoutLimits(resolved.get('options')));
  const secrets = secretKeywords.flatMap((keyword) => {
    const value = open.get(keyword);
    open.delete(keyword);
    return value === undefined ? [] : [[keyword, value] as const];
  });
  // The program does not inherit PGPASSWORD from this process (run-command.ts), so it is passed explicitly.
  const password = resolved.get('password');
  // An older libpq refuses the keyword, but ignores the variable.
  const methods = resolved.get('require_auth');
  open.delete('require_auth');
  const environment = {
    ...(methods === undefined ? {} : { PGREQUIREAUTH: methods }),
    ...(password === undefined ? {} : { PGPASSWORD: password }),
    // The program must reach the server that pgkeeper's own sessions reach.
    ...(process.env['PGHOSTADDR'] ? { PGHOSTADDR: resolved.get('hostaddr') ?? '' } : {}),
  };
  const others = secrets.filter(([keyword]) => keyword !== 'password');
  // Naming a service in our own file also keeps libpq from looking up PGSERVICE again.
  if (others.length === 0 && process.env['PGSERVICE'] === undefined)
    return work({ conninfo: formatConninfo(open), environment });
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-'));
  try {
    const file = writeServiceFile(folder, others, asOwnerOf);
    open.set('service', serviceName);
    return await work({
      conninfo: formatConninfo(open),
      environment: { ...environment, PGSERVICEFILE: file },
    });
  } finally {
    removeScratch(folder);
  }
}

/** A service file has no quoting. libpq takes each line literally, without leading and trailing spaces. */
function writeServiceFile(
  folder: string,
  secrets: readonly (readonly [string, string])[],
  asOwnerOf: string,
): string {
  const unfit = secrets.find(([, value]) => value !== value.trim() || /[\r\n]/.test(value));
  if (unfit !== undefined)
    throw new Error(
      `${unfit[0]} begins or ends with a space, or has a line break: it cannot be passed to PostgreSQL's programs; use a different value`,
    );
  const file = join(folder, 'service.conf');
  const lines = secrets.map(([keyword, value]) => `${keyword}=${value}\n`);
  writeFileSync(file, `[${serviceName}]\n${lines.join('')}`, { mode: 0o600 });
  if (process.geteuid?.() === 0) {
    const { uid, gid } = statSync(asOwnerOf);
    for (const path of [file, folder]) chownSync(path, uid, gid);
  }
  return file;
}
