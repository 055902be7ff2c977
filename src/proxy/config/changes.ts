/** The changes of the cluster that `proxy-config` makes with --apply and --remove-pool. */

import type { Session } from '../../cluster/connection/session.js';
import { sqlFailure } from '../../cluster/connection/sql-failure.js';
import {
  beginChange,
  byMessage,
  type NodeAnswers,
  withAnswers,
} from '../../cluster/requests/node-answers.js';
import { applyRules } from '../../cluster/requests/rules/apply-rules.js';
import { validateRulesOnNodes } from '../../cluster/requests/rules/check-on-nodes.js';
import { makeChange, validateSettingsOnNodes } from '../../cluster/requests/settings/change.js';
import { outcomesOf } from '../../cluster/requests/settings/outcome.js';
import { formatConninfo, formatHostPort } from '../../core/formats/conninfo.js';
import { pollUntil, readUntil } from '../../poll-until.js';
import { beginSetting, type Changes, readStoredSettings } from '../../postgres/registry/cluster-settings.js';
import { readHbaServer, readStoredRules } from '../../postgres/registry/hba.js';
import { installAuthority, type KeyPair, readTlsFacts } from '../../postgres/upkeep/authority.js';
import {
  installPoolLogin,
  isPoolLoginIntact,
  poolRole,
  readPoolPassword,
} from '../../postgres/upkeep/pool-login.js';
import { bytesOfText, textOfBytes } from '../../process/raw-text.js';
import { ownCertificateSettings } from '../../process/server-certificate.js';
import { hasReplaceableCertificate, readServerTls } from '../../settings/cluster/server-tls.js';
import { consolesSetting, splitConsoles } from '../../settings/pgbouncer.js';
import { CommandFailure, exitCodes, refused, wrongUsage } from '../../terminal/exit-codes.js';
import { withoutByteOrderMark } from '../../text/byte-order-mark.js';
import type { Endpoint } from '../files/haproxy-cfg.js';
import { consolesOn, registeredCluster } from './inspect.js';
import { closedListenersOf, hasListenerReports, usualListener } from './nodes.js';

/** A worker reports its listener a few seconds after a reload. */
const listenerReportMs = 15_000;

export function consoleAt({ host, port }: Endpoint): string {
  return formatConninfo(new Map(Object.entries({ host, port: String(port), user: poolRole })));
}

/** Holds the lock that keeps `set` and `hba` out, until the session ends. */
export class ClusterChanges {
  readonly #master: Session;
  readonly #timeoutMs: number;

  private constructor(master: Session, timeoutMs: number) {
    this.#master = master;
    this.#timeoutMs = timeoutMs;
  }

  static async begin(master: Session, timeoutMs: number): Promise<ClusterChanges> {
    // Several hosts may be set up at the same time. A session that has this lock can take it again.
    await pollUntil({ everyMs: 250, timeoutMs }, () => beginSetting(master.client));
    await beginChange(master, await registeredCluster(master), 'proxy-config');
    return new ClusterChanges(master, timeoutMs);
  }

  /** Null resets the setting. */
  set(name: string, value: string | null): Promise<void> {
    return this.#setAll({ [name]: value });
  }

  #setAll(changes: Changes): Promise<void> {
    return withAnswers(this.#master, 'set', async (answers) => {
      await makeChange(this.#change(answers, changes));
      const rows = (await readStoredSettings(this.#master.client)).rows.filter((row) => row.name in changes);
      requireApplied(
        Object.keys(changes).join(' with '),
        outcomesOf(rows, (await answers.read()).nodes).flatMap(({ nodes }) => nodes),
      );
    });
  }

  #change(answers: NodeAnswers, changes: Changes): Parameters<typeof makeChange>[0] {
    return { master: this.#master, answers, changes, timeoutMs: this.#timeoutMs };
  }

  /** Returns the errors of the workers that could not open their listener. */
  async startListeners(): Promise<readonly string[]> {
    await this.set('pg_keeper.http_listen', usualListener);
    const read = () => registeredCluster(this.#master);
    return closedListenersOf(
      await readUntil({ everyMs: 500, timeoutMs: listenerReportMs }, read, hasListenerReports),
    );
  }

  async installLogin(password: string): Promise<void> {
    const { client } = this.#master;
    // The running pools have that password.
    if ((await isPoolLoginIntact(client)) === true && (await readPoolPassword(client)) !== password)
      throw refused(`another command has just created the role ${poolRole}`, ['Repeat this one.']);
    const { rows } = await client.query('select from pg_roles where rolname = current_user and rolsuper');
    if (rows.length === 0)
      throw refused(`only a superuser can create the role ${poolRole}`, [
        "Run this on the master's host as root or as the server's user, or connect as a superuser.",
      ]);
    await installPoolLogin(client, password).catch((error: unknown) => {
      throw sqlFailure(error);
    });
  }

  /** Returns why it is not stored, or nothing. The pool works without it. */
  async installAuthority(authority: KeyPair): Promise<readonly string[]> {
    const { client } = this.#master;
    const { rows } = await client.query('select from pg_roles where rolname = current_user and rolsuper');
    if (rows.length === 0)
      return [
        "only a superuser can do that; run this command on the master's host as root, and then here again",
      ];
    await installAuthority(client, authority, false).catch((error: unknown) => {
      throw sqlFailure(error);
    });
    const stored = (await readTlsFacts(client))?.certificate;
    if (!stored)
      return [
        "the master's module pg_keeper cannot hide the key; run pgkeeper restart, and repeat this command",
      ];
    return stored === authority.certificate ? [] : ['another command has just done that; repeat this one'];
  }

  /** Returns false if the master's certificate may be the operator's. `authority` counts if the cluster has none. */
  async certifyServers(authority: KeyPair): Promise<boolean> {
    const { client } = this.#master;
    if (!(await hasReplaceableCertificate(client, await readServerTls(client)))) return false;
    const [why] = (await readTlsFacts(client))?.certificate ? [] : await this.installAuthority(authority);
    if (why !== undefined) throw refused(`the cluster's certificate authority was not created: ${why}`);
    await this.#setAll(ownCertificateSettings);
    return true;
  }

  /** Puts the lines above the shared rules. */
  addRules(lines: readonly string[]): Promise<void> {
    return withAnswers(this.#master, 'hba', async (answers) => {
      const stored = (await readStoredRules(this.#master.client, 'current'))?.rules ?? Buffer.alloc(0);
      const rules = bytesOfText(`${lines.join('\n')}\n${withoutByteOrderMark(textOfBytes(stored))}`);
      await validateRulesOnNodes(this.#master, answers, rules, this.#timeoutMs);
      requireApplied('the client rule', await applyRules(this.#master, answers, rules, this.#timeoutMs));
    });
  }

  /** Lets every role log in from these networks with its password, unless the cluster has shared rules already. */
  async admitPasswords(networks: readonly string[]): Promise<void> {
    const { client } = this.#master;
    if ((await readStoredRules(client, 'current')) !== null) return;
    const type = (await readHbaServer(client)).hasTls ? 'hostssl' : 'host';
    await this.addRules(networks.map((network) => `${type} all all ${network} scram-sha-256`));
  }

  /** Returns why the pool was not registered, or nothing. A switchover fails while it cannot pause a running pool. */
  async register(conninfo: string): Promise<readonly string[]> {
    const place = formatHostPort(conninfo);
    const others = splitConsoles(await consolesOn(this.#master)).filter(
      (one) => formatHostPort(one) !== place,
    );
    const value = [...others, conninfo].join('; ');
    const { nodes } = await withAnswers(this.#master, 'set', (answers) =>
      validateSettingsOnNodes(this.#change(answers, { [consolesSetting]: value })),
    );
    const obstacles = byMessage(nodes, ({ away, report }) => {
      if (away !== null) return [`the node ${away}`];
      const problem = report?.trial?.pools?.[place];
      if (problem === undefined) return ['the worker has not tried the pool; see its log'];
      return problem === null ? [] : [problem];
    });
    if (obstacles.length === 0) await this.set(consolesSetting, value);
    return obstacles;
  }

  /** Returns false if the pool was not registered. */
  async unregister(place: string): Promise<boolean> {
    if (!/^.+:\d+$/.test(place))
      throw wrongUsage(`--remove-pool: give the pool as HOST:PORT, not "${place}"`);
    const all = splitConsoles(await consolesOn(this.#master));
    const bare = (text: string): string => text.replace(/[[\]]/g, '');
    const kept = all.filter((one) => bare(formatHostPort(one)) !== bare(place));
    if (kept.length === all.length && all.length > 0)
      throw wrongUsage(`no pool is registered at ${place}`, [
        `These are registered: ${all.map(formatHostPort).join(', ')}`,
      ]);
    if (kept.length === all.length) return false;
    // A stored empty list would hide what the servers' own files name later.
    await this.set(consolesSetting, kept.length === 0 ? null : kept.join('; '));
    const isBack = splitConsoles(await consolesOn(this.#master)).some(
      (one) => bare(formatHostPort(one)) === bare(place),
    );
    if (isBack) await this.set(consolesSetting, kept.join('; '));
    return true;
  }
}

/** A node that is away applies the change when it is back. */
function requireApplied(
  what: string,
  nodes: readonly { readonly node: string; readonly state: string; readonly detail: string | null }[],
): void {
  const open = nodes.filter(({ state }) => state !== 'applied' && state !== 'away');
  if (open.length === 0) return;
  throw new CommandFailure(
    open.every(({ state }) => state === 'waiting') ? exitCodes.timeout : exitCodes.failed,
    `${what} is stored, but not in force on every node`,
    open.map(({ node, state, detail }) => `${node}: ${detail ?? state}`),
  );
}
