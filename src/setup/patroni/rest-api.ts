/** Requests to the REST API of this host's Patroni. After the move, the worker answers at the same address. */
import { request as plainRequest } from 'node:http';
import { type RequestOptions, request as tlsRequest } from 'node:https';
import { resolve } from 'node:path';
import { text as readText } from 'node:stream/consumers';
import { readUsersFile } from '../../process/files/user-rights.js';
import { isSection, type Section, textAt } from '../../process/managers/patroni-config.js';
import { parseBoolean } from '../../text/setting-values.js';

/** Patroni waits up to retry_timeout for its DCS, which is 10 s by default. */
const answerTimeoutMs = 15_000;

export interface Address {
  readonly host: string;
  readonly port: number;
}

/** Patroni's form: one or several hosts with commas between them, and one port. This gives the first host. */
export function parseAddress(text: string, defaultPort: number): Address {
  const [, hosts = '', port] = /^(.*?)(?::(\d+))?$/s.exec(text.trim()) ?? [];
  const [first = ''] = hosts.split(',');
  return { host: first.trim().replace(/^\[(.*)\]$/, '$1'), port: Number(port ?? defaultPort) };
}

export const isEveryAddress = (host: string): boolean => ['', '*', '0.0.0.0', '::'].includes(host);

export class RestApi {
  readonly #config: Section;
  readonly #folder: string;
  readonly address: Address;

  /** `folder` is Patroni's working directory. */
  constructor(config: Section, folder: string) {
    this.#config = config;
    this.#folder = folder;
    const { host, port } = parseAddress(textAt(config, 'restapi.listen') ?? '', 8008);
    // An allowlist is more likely to have the member's address than that of the loopback interface.
    const called = parseAddress(textAt(config, 'restapi.connect_address') ?? '127.0.0.1', port);
    this.address = isEveryAddress(host) ? called : { host, port };
  }

  /** Rejects unless the answer is 200 with an object. */
  async json(path: string, patch?: Section): Promise<Section> {
    const { status, body } = await this.ask(path, patch);
    const value: unknown = status === 200 ? JSON.parse(body) : null;
    if (isSection(value)) return value;
    throw new Error(`${patch === undefined ? 'GET' : 'PATCH'} ${path} gave the status ${status}`);
  }

  ask(path: string, patch?: Section): Promise<{ readonly status: number; readonly body: string }> {
    const body = patch === undefined ? undefined : JSON.stringify(patch);
    const tls = this.#tls();
    const options: RequestOptions = {
      ...this.address,
      ...tls,
      ...(body === undefined ? {} : { method: 'PATCH', auth: this.#login() }),
      path,
      agent: false,
      signal: AbortSignal.timeout(answerTimeoutMs),
    };
    return new Promise((done, fail) => {
      const request = (tls === null ? plainRequest : tlsRequest)(options, (response) =>
        readText(response).then((text) => done({ status: response.statusCode ?? 0, body: text }), fail),
      );
      request.on('error', fail).end(body);
    });
  }

  #login(): string | undefined {
    const logins = ['ctl', 'restapi'].flatMap((section) => {
      const [user, password] = ['username', 'password'].map((key) =>
        textAt(this.#config, `${section}.authentication.${key}`),
      );
      return user === undefined ? [] : [`${user}:${password ?? ''}`];
    });
    return logins[0] ?? textAt(this.#config, 'restapi.auth');
  }

  /** The server must show the certificate of this host's file, so its name does not matter. */
  #tls(): RequestOptions | null {
    const file = (key: string): Buffer | undefined => {
      const path = textAt(this.#config, key);
      return path === undefined ? undefined : readUsersFile(resolve(this.#folder, path));
    };
    const ca = file('restapi.certfile');
    if (ca === undefined) return null;
    const client = textAt(this.#config, 'ctl.certfile') === undefined ? 'restapi' : 'ctl';
    const cert = file(`${client}.certfile`);
    const login = { cert, key: file(`${client}.keyfile`) ?? cert };
    const asksForLogin = (textAt(this.#config, 'restapi.verify_client') ?? 'none') !== 'none';
    const trust = { ca, allowPartialTrustChain: true, checkServerIdentity: (): undefined => undefined };
    return {
      ...trust,
      ...(asksForLogin ? { ...login, passphrase: textAt(this.#config, `${client}.keyfile_password`) } : {}),
      rejectUnauthorized: parseBoolean(textAt(this.#config, 'ctl.insecure') ?? 'off') !== true,
    };
  }
}
