/**
 * Follows the authentication requests of one connection. It enforces require_auth and
 * channel_binding=require before `pg` sees a request, so no password goes to a server that fails them.
 */
import { permittedMethods } from '../../core/formats/conninfo-rules.js';
import type { Keywords } from './connection-parameters.js';
import { ConnectionError, protocolError } from './failure.js';

/** The codes of the protocol's Authentication messages. */
const request = { ok: 0, password: 3, md5: 5, sasl: 10, saslContinue: 11, saslFinal: 12 } as const;

const unsupportedMethods: Readonly<Record<number, string>> = {
  2: 'Kerberos V5',
  7: 'GSSAPI (gss)',
  9: 'SSPI',
};

/** Which request must follow which. A server that skips the end of SCRAM has not proved who it is. */
const successors: Readonly<Record<number, number>> = {
  [request.password]: request.ok,
  [request.md5]: request.ok,
  [request.sasl]: request.saslContinue,
  [request.saslContinue]: request.saslFinal,
  [request.saslFinal]: request.ok,
};

/** The server has not rejected the login. Its libpq may support that method. */
export class UnsupportedMethodError extends ConnectionError {
  constructor(method: string) {
    super(
      'auth',
      `the server asks for ${method} authentication, which pgkeeper does not support; ` +
        'put a line with scram-sha-256 or cert for this role before that line in its pg_hba.conf',
    );
  }
}

function methodOf(code: number, mechanisms: readonly string[]): string {
  if (code === request.ok) return 'none';
  if (code === request.password) return 'password';
  if (code === request.md5) return 'md5';
  if (code === request.sasl) {
    if (mechanisms.some((name) => /^SCRAM-SHA-256(-PLUS)?$/.test(name))) return 'scram-sha-256';
    throw new UnsupportedMethodError(
      mechanisms.includes('OAUTHBEARER') ? 'OAuth' : 'an unknown kind of SASL',
    );
  }
  const name = unsupportedMethods[code];
  throw name === undefined
    ? protocolError(`authentication request ${code}`)
    : new UnsupportedMethodError(name);
}

/** How the server has let a client in. */
export interface LoginMethod {
  /** As require_auth names it. */
  readonly method: string;
  readonly offersBinding: boolean;
}

const howToProceed = 'no password was sent; if the server is yours, see docs/password-safety.md';

/** The server may be another one than the conninfo means. */
class UnprovenServerError extends ConnectionError {
  constructor(reason: string) {
    super('auth', `${reason}; ${howToProceed}`);
  }
}

export const isUnmetDemand = (message: string): boolean => message.includes(howToProceed);

export class Authentication {
  /** Null until the server has asked. */
  login: LoginMethod | null = null;
  readonly #keywords: Keywords;
  #last: number | null = null;

  constructor(keywords: Keywords) {
    this.#keywords = keywords;
  }

  get isDone(): boolean {
    return this.#last === request.ok;
  }

  /** Takes the body of an Authentication message. Throws if the connection must end. */
  accept(body: Buffer, isEncrypted: boolean): void {
    const code = body.readInt32BE(0);
    if (this.#last === null) {
      const mechanisms = code === request.sasl ? body.toString('latin1', 4).split('\0') : [];
      const offersBinding = isEncrypted && mechanisms.includes('SCRAM-SHA-256-PLUS');
      this.login = { method: methodOf(code, mechanisms), offersBinding };
      this.#judge(this.login, isEncrypted);
    } else if (code !== successors[this.#last])
      throw protocolError(`authentication request ${code} out of order`);
    this.#last = code;
  }

  #judge({ method, offersBinding }: LoginMethod, isEncrypted: boolean): void {
    const asked = method === 'none' ? 'asks for no authentication' : `asks for ${method} authentication`;
    const required = this.#keywords.get('require_auth');
    if (!permittedMethods(required).includes(method))
      throw new UnprovenServerError(`require_auth=${required} is not met: the server ${asked}`);
    if (this.#keywords.get('channel_binding') !== 'require' || offersBinding) return;
    const reason = isEncrypted
      ? `the server ${asked}, and offers no channel binding`
      : 'the connection has no TLS';
    throw new UnprovenServerError(
      `channel_binding=require is not met: ${reason}; it needs TLS and scram-sha-256 in pg_hba.conf`,
    );
  }
}
