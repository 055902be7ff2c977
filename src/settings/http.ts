/** The value of http_listen. */

export interface ListenAddress {
  /** Null = every address. */
  readonly host: string | null;
  readonly port: number;
}

/** `ADDRESS:PORT`, where ADDRESS is a name, an IPv4 address, an IPv6 address in brackets, or `*`. */
export function parseListenAddress(text: string): ListenAddress | null {
  const [, inBrackets, plain, digits] = /^(?:\[([\w:.%]+)\]|([\w.-]+|\*)):(\d{1,5})$/.exec(text.trim()) ?? [];
  const host = inBrackets ?? plain;
  const port = Number(digits);
  if (host === undefined || port < 1 || port > 65_535) return null;
  return { host: host === '*' ? null : host, port };
}
