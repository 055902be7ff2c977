/**
 * Gives a pool the TLS of its cluster: a certificate from the cluster's authority, the verification of the servers, and
 * the demand for TLS. Only a master that has proved itself by channel binding is believed. The pool follows that
 * master also towards less verification. A master without TLS is followed only while the cluster demands none.
 */
import { hostname } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type pg from 'pg';
import { withKeywords } from '../../core/formats/conninfo.js';
import { serverCertificatesOf, withClient } from '../../postgres/client/connect.js';
import { readTlsFacts } from '../../postgres/upkeep/authority.js';
import { poolConsole } from '../../postgres/upkeep/pool-login.js';
import { isSignedBy, issueCertificate } from '../../process/certificates.js';
import { replaceFile } from '../../process/files/durable.js';
import type { PoolTls } from '../../proxy/files/pgbouncer-ini.js';
import { lastingPasswordInFile } from '../../terminal/given-password.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { parseHosts } from '../peer-list.js';
import { listenerOf, type PoolFlags, targetOf, tlsOf } from './pool-options.js';

const [firstMs, laterMs] = [1000, 5000];

export class ClusterTls {
  /** Null while neither the options nor the cluster give the pool a certificate. */
  tls: PoolTls | null;
  readonly #flags: PoolFlags;
  readonly #folder: string;
  readonly #hosts: readonly string[];
  /** The certificate of the authority that has signed the pool's. Empty without one. */
  #signer: string | null = null;

  constructor(flags: PoolFlags, folder: string) {
    [this.#flags, this.#folder, this.tls] = [flags, folder, tlsOf(flags)];
    this.#hosts = [hostname(), listenerOf(flags).host, ...parseHosts(flags.tlsNames, '--tls-names')];
  }

  /** Returns when `ended` is aborted. */
  async follow(ended: AbortSignal): Promise<void> {
    while (await delay(this.#signer ? laterMs : firstMs, true, { signal: ended }).catch(() => false))
      await this.update();
  }

  /** Never rejects. Without an answer, nothing changes. */
  async update(): Promise<void> {
    const answer = await this.#ask().catch(() => null);
    if (answer === null) return this.#followPlainMaster();
    if (answer.facts === null) return;
    const { authority, requiresTls } = answer.facts;
    const [given, signer] = [tlsOf(this.#flags), authority?.certificate ?? ''];
    const [ownFile, caFile] = [join(this.#folder, 'pool.pem'), join(this.#folder, 'servers.crt')];
    try {
      if (signer !== this.#signer) {
        const own = given === null ? issueCertificate('pgkeeper-pool', this.#hosts, authority) : null;
        if (own !== null) replaceFile(ownFile, own.certificate + own.key);
        replaceFile(caFile, signer);
        this.#signer = signer;
      }
    } catch (error) {
      return console.error(`pgkeeper: this pool has no certificate: ${maskedMessageOf(error)}`);
    }
    const verifies = signer !== '' && answer.shown !== undefined && isSignedBy(answer.shown, signer);
    this.tls = {
      certFile: given?.certFile ?? ownFile,
      keyFile: given?.keyFile ?? ownFile,
      isRequired: requiresTls || given?.isRequired === true,
      serverCaFile: given?.serverCaFile ?? (verifies ? caFile : null),
    };
  }

  /** The master must still know the password. It is asked nothing, because the answer would hold the authority's key. */
  async #followPlainMaster(): Promise<void> {
    const { tls } = this;
    if (!tls?.serverCaFile || tls.isRequired || this.#flags.serverCaFile !== undefined) return;
    const isPlain = await this.#logIn(
      { sslmode: 'prefer', require_auth: 'scram-sha-256' },
      async (client) => serverCertificatesOf(client).length === 0,
    ).catch(() => false);
    if (!isPlain) return;
    console.error('pgkeeper: the master has no TLS, so this pool does not verify the servers for now');
    this.tls = { ...tls, serverCaFile: null };
  }

  #ask() {
    return this.#logIn({ sslmode: 'require', channel_binding: 'require' }, async (client) => ({
      facts: await readTlsFacts(client),
      shown: serverCertificatesOf(client)[0],
    }));
  }

  async #logIn<T>(demand: Record<string, string>, work: (client: pg.Client) => Promise<T>): Promise<T> {
    const conninfo = withKeywords(poolConsole(targetOf(this.#flags)), {
      dbname: 'postgres',
      password: lastingPasswordInFile(this.#flags.passwordFile),
      ...demand,
    });
    return withClient(conninfo, { applicationName: 'pgkeeper run-pool', connectTimeoutMs: 3000 }, work);
  }
}
