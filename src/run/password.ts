/**
 * Chooses the password of the workers' role. A rotation changes --password-file and the role at different times, so
 * the node remembers the passwords that have worked, and uses the one that the servers accept.
 */
import { statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { keywordOf } from '../core/formats/conninfo.js';
import { fileText } from '../host/machine/marked-block.js';
import { mayWrite, ownerFor } from '../host/machine/owner.js';
import { storedPassword, storePassword, validateNewPassword, workerRole } from '../host/machine/password.js';
import type { Logger } from '../logging.js';
import { besideOf, mayLieBeside } from '../process/copy/unfinished-data.js';
import { replaceFile } from '../process/files/durable.js';
import { workerLogin } from '../process/worker-login.js';
import { lastingPasswordInFile } from '../terminal/given-password.js';
import type { RunOptions } from './options.js';
import { type Peer, peerText } from './peer-list.js';
import { askPeers, type PeerAnswer, runningIn } from './peers.js';
import { type PeriodicTask, reasonOf } from './tasks.js';

interface ValidationRequest {
  readonly password: string;
  readonly answers: readonly PeerAnswer[];
}

const retryMs = 2000;

const distinct = (values: readonly (string | undefined)[]): readonly string[] =>
  [...new Set(values)].flatMap((one) => one || []);

/** Beside the data directory if the volume has room there, so that no backup contains the password. */
function memoryFileOf(dataDirectory: string): string {
  const parent = dirname(dataDirectory);
  const isOnVolume = statSync(parent).dev === statSync(dataDirectory).dev;
  return isOnVolume && mayLieBeside(dataDirectory) && mayWrite(ownerFor(dataDirectory), parent)
    ? besideOf(dataDirectory, 'pgkeeper-password')
    : join(dataDirectory, 'pgkeeper.password.key');
}

export class NodePassword {
  /** Has the passwords that have worked, one on each line. The first is in use. */
  readonly file: string;
  readonly #options: RunOptions;
  readonly #logger: Logger;
  #inUse: string;
  /** The local server has an older password until it has replayed ALTER ROLE. */
  #local: string | undefined;
  /** The servers that accept another password than the one in use, because only some have replayed ALTER ROLE. */
  readonly #differing = new Map<Peer, string>();
  /** The contents of --password-file, once a master and the local server have accepted them. */
  #settled: string | null = null;
  /** The same contents, if both accept only the password in use. */
  #awaited: string | null = null;
  #isLockedOut = false;

  /** The node has data. Nothing is written. */
  constructor(options: RunOptions, logger: Logger) {
    const { dataDirectory } = options;
    this.#options = options;
    this.#logger = logger;
    this.file = memoryFileOf(dataDirectory);
    const passfile = keywordOf(workerLogin(dataDirectory), 'passfile');
    const [last, earlier] = distinct(fileText(this.file).split('\n'));
    // Release 0.4.0 has left only libpq's file.
    this.#inUse =
      last ?? (storedPassword(ownerFor(dataDirectory), passfile ?? '', workerRole) || options.password);
    this.#local = earlier;
  }

  /** The options with the password in use. */
  get login(): RunOptions {
    return { ...this.#options, password: this.#inUse };
  }

  /** Tries every known password, and returns the answers to the chosen one. Nothing is written. */
  async choose(given: string = this.#options.password): Promise<readonly PeerAnswer[]> {
    const { self, peers } = this.#options;
    const trials = await Promise.all(
      distinct([given, this.#inUse, this.#local, ...this.#differing.values()]).map(
        async (password): Promise<ValidationRequest> => ({
          password,
          answers: await askPeers(peers, { ...this.#options, password }),
        }),
      ),
    );
    const ofMaster = trials.find(({ answers }) => runningIn(answers).some(({ isMaster }) => isMaster));
    const ofSelf = trials.find(({ answers }) => runningIn(answers).some(({ peer }) => peer === self));
    const [ofMost] = trials
      .filter(({ answers }) => runningIn(answers).length > 0)
      .toSorted((a, b) => runningIn(b.answers).length - runningIn(a.answers).length);
    const password = (ofMaster ?? ofMost)?.password ?? this.#inUse;
    if (password !== this.#inUse) this.#logger.info('the password has changed: new sessions use it');
    this.#local = ofSelf?.password ?? this.#local ?? this.#inUse;
    this.#inUse = password;
    for (const peer of peers) {
      const accepted = trials
        .filter(({ answers }) => runningIn(answers).some((one) => one.peer === peer))
        .map((one) => one.password);
      const isRejected = trials.every(({ answers }) =>
        answers.some((one) => one.peer === peer && one.kind === 'rejects'),
      );
      if (isRejected || accepted.includes(password)) this.#differing.delete(peer);
      else if (accepted[0] !== undefined) this.#differing.set(peer, accepted[0]);
    }
    this.#isLockedOut = trials.every(({ answers }) =>
      answers.some(({ peer, kind }) => peer === self && kind === 'rejects'),
    );
    this.#awaited = ofMaster !== undefined && ofSelf === ofMaster && password !== given ? given : null;
    this.#settled = ofMaster?.password === given && ofSelf === ofMaster ? given : null;
    return trials.find((one) => one.password === password)?.answers ?? [];
  }

  /** Writes the choice into the volume, and into the file that libpq and the worker read. */
  store(): void {
    const { dataDirectory, self, peers } = this.#options;
    const [owner, login] = [ownerFor(dataDirectory), workerLogin(dataDirectory)];
    const passwords = distinct([this.#inUse, this.#local]);
    const passfile = keywordOf(login, 'passfile');
    if (passfile !== undefined) {
      const escaped = (text: string): string => text.replace(/[\\:]/g, '\\$&');
      // libpq calls its default socket directory localhost.
      const starts = distinct([keywordOf(login, 'host'), 'localhost']).map(
        (host) => `${escaped(host)}:${self.port}:*:${workerRole}:`,
      );
      const startOf = ({ host, port }: Peer): string => `${escaped(host)}:${port}:*:${workerRole}:`;
      const replaced = [...starts, ...peers.map(startOf)];
      if (storedPassword(owner, passfile, workerRole) !== this.#inUse)
        storePassword(owner, passfile, workerRole, this.#inUse);
      const before = fileText(passfile);
      const after = [
        ...passwords.slice(1).flatMap((older) => starts.map((start) => start + escaped(older))),
        ...[...this.#differing].map(([peer, password]) => startOf(peer) + escaped(password)),
        ...before.split('\n').filter((line) => !replaced.some((start) => line.startsWith(start))),
      ].join('\n');
      if (after !== before) replaceFile(passfile, after, owner);
    }
    const text = `${passwords.join('\n')}\n`;
    if (fileText(this.file) !== text) replaceFile(this.file, text, owner);
  }

  /** A worker cannot start while its server refuses every known password. That happens if ALTER ROLE comes first. */
  async untilAccepted(stop: AbortSignal): Promise<void> {
    const [answer] = await askPeers([this.#options.self], this.login);
    if (answer?.kind !== 'rejects') return;
    const { fix, perform } = this.duty();
    for (let isLogged = false; ; isLogged = true) {
      const reason = await perform().then(() => '', reasonOf);
      if (!this.#isLockedOut) return;
      if (!isLogged) this.#logger.error(`waiting: ${reason}; ${fix}`);
      await delay(retryMs, null, { signal: stop });
    }
  }

  /** True if a server that had another password rejects that now. */
  async #hasPeerChanged(): Promise<boolean> {
    const asked = [...this.#differing].map(([peer, password]) =>
      askPeers([peer], { ...this.#options, password }),
    );
    return (await Promise.all(asked)).flat().some(({ kind }) => kind === 'rejects');
  }

  duty(): PeriodicTask {
    const { passwordFile, peers } = this.#options;
    return {
      topic: 'password',
      fix: `put the password that the role ${workerRole} has into --password-file, or give the role that of the file with ALTER ROLE`,
      perform: async () => {
        const given = lastingPasswordInFile(passwordFile);
        const hasPeerChanged = await this.#hasPeerChanged();
        if (given === this.#settled && !hasPeerChanged) return;
        // Each refused login is logged, and may count towards a lockout. So the new password waits until the old one fails.
        const master =
          given === this.#awaited && !hasPeerChanged
            ? runningIn(await askPeers(peers, this.login)).find(({ isMaster }) => isMaster)
            : undefined;
        const answers = master === undefined ? await this.choose(given) : [master];
        this.store();
        if (given !== this.#inUse) validateNewPassword(given);
        const rejecting = answers.find(({ peer, kind }) => kind === 'rejects' && !this.#differing.has(peer));
        if (rejecting?.kind === 'rejects')
          throw new Error(`${peerText(rejecting.peer)} refuses the login: ${rejecting.detail}`);
        if (given !== this.#inUse && runningIn(answers).length > 0)
          throw new Error(
            'no server accepts the password of --password-file yet, so the last one that worked stays in use',
          );
      },
    };
  }
}
