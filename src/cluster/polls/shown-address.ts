/** The address of a server as `status` shows it. */
import { keywordOf } from '../../core/formats/conninfo.js';

/** Null if the conninfo names no host. */
export function shownAddress(conninfo: string): string | null {
  const host = keywordOf(conninfo, 'host') || keywordOf(conninfo, 'hostaddr');
  const port = keywordOf(conninfo, 'port');
  if (!host || !port) return host || null;
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}
