/** Gives a node of `pgkeeper run` its data: it creates the cluster, or joins it. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { setTimeout as delay } from 'node:timers/promises';
import type { SettingValues } from '../host/machine/options.js';
import { ownerFor } from '../host/machine/owner.js';
import { storePassword, workerRole } from '../host/machine/password.js';
import { runSteps } from '../host/machine/plan.js';
import { namesOwnCertificate } from '../process/server-certificate.js';
import { releaseDataDirectory } from '../process/single-worker.js';
import { planRestore, reportRestore } from '../restore/recovery/init-from-backup.js';
import { prepareRestore } from '../restore/recovery/preparation.js';
import { readRestored } from '../restore/recovery/restore.js';
import { isOn } from '../settings/cluster/needs.js';
import { initSteps } from '../setup/init/init.js';
import { firstConninfo, type InitOptions, prepareInit, programsOf } from '../setup/init/preparation.js';
import { CommandFailure, exitCodes, refused } from '../terminal/exit-codes.js';
import { lastingPasswordInFile } from '../terminal/given-password.js';
import { runtimePath } from '../terminal/runtime-path.js';
import { type ReportedFailure, supervisedVariable } from '../terminal/supervisor.js';
import { accessOf, storeAccess } from './access.js';
import { watchRepository } from './backup-repository.js';
import type { Run } from './context.js';
import { isRecorded, recordPathOf } from './creation-record.js';
import { runFirstStart } from './first-start.js';
import { firstStep, showsData } from './first-step.js';
import { readNodeFiles, readSettings, refuseBadFiles } from './given-files.js';
import { settingsOf, writeNodeFiles } from './node-files.js';
import { initdbArguments, refuseOfficialVariables } from './official-variables.js';
import { provideCertificate, tlsSettingsFor } from './own-certificate.js';
import { type Peer, peerText } from './peer-list.js';
import { answerEmpty, askPeers, othersOf } from './peers.js';
import { admitSuperuser } from './superuser.js';
import { contentsOf, forgetCreating, markCreating } from './volume.js';

const pollMs = 500;
const joinRetryMs = 2000;
/** How long a request for an empty cluster counts. */
const requestMs = 10_000;
/** A master that is being created refuses the login for a moment, and peers get new options one after another. */
const mistakeMs = 15_000;

/** `hasSeenData`: the directory itself shows that a cluster exists. */
export async function createOrJoin(run: Run, hasSeenData: boolean): Promise<void> {
  const { options, logger, stop } = run;
  // Before this node answers its peers: they would count it as one of a new cluster.
  programsOf(options.binDirectory);
  if (!hasSeenData) refuseOfficialVariables(ownerFor(options.dataDirectory).name);
  if (options.malformedSet !== null) throw options.malformedSet;
  const repository = watchRepository(() => readSettings(options).given, options.dataDirectory);
  const record = { path: recordPathOf(options), exists: () => isRecorded(options) };
  let requestedAt = Number.NEGATIVE_INFINITY;
  const onRequest = (): void => {
    requestedAt = performance.now();
  };
  const isRequested = (): boolean => !options.createOnRequest || performance.now() < requestedAt + requestMs;
  const facts = options.fromBackup === undefined ? { ...options, repository, record, isRequested } : options;
  let endAnswer: (() => Promise<void>) | null = null;
  let last = { why: '', since: 0 };
  try {
    for (let hasSeen = hasSeenData; ; await delay(pollMs, null, { signal: stop })) {
      const answers = await askPeers(othersOf(options), {
        ...options,
        password: lastingPasswordInFile(options.passwordFile),
      });
      hasSeen ||= showsData(answers);
      const step = firstStep(facts, answers, hasSeen);
      // Once a cluster exists, this node must not help to create another. A closed port also lets the others fail over.
      if (!hasSeen && step.kind !== 'create') endAnswer ??= await answerEmpty(options, onRequest);
      else {
        if (endAnswer !== null) await endAnswer();
        endAnswer = null;
      }
      stop.throwIfAborted();
      if (step.kind === 'create') return await create(run);
      const why = (step.kind === 'join' ? await joinAt(run, step.master, false) : step)?.why;
      if (why === undefined) return;
      // A standby needs its worker, whatever else the join lacks. It is completed later.
      if (step.kind === 'join' && contentsOf(options) === 'node') return logger.warn(why);
      if (why !== last.why) logger[step.kind === 'join' ? 'warn' : 'info'](`waiting: ${why}`);
      if (why !== last.why) last = { why, since: performance.now() };
      if (step.kind === 'mistake' && performance.now() > last.since + mistakeMs)
        throw refused(why, [step.hint]);
      if (step.kind === 'join') await delay(joinRetryMs, null, { signal: stop });
    }
  } finally {
    await endAnswer?.();
  }
}

/** Also continues a creation that was interrupted. */
export async function create({ options, logger, stop }: Run): Promise<void> {
  const files = readNodeFiles(options);
  const { dataDirectory, name, self, passwordFile, passfile, binDirectory, fromBackup, targetTime } = options;
  const given = { passfile, binDirectory, fromBackup, targetTime, zone: options.zone };
  const base: InitOptions = {
    ...Object.fromEntries(Object.entries(given).filter(([, value]) => value !== undefined)),
    ...{
      dataDirectory,
      name,
      passwordFile,
      host: self.host,
      port: String(self.port),
      network: options.networks,
    },
    ...{ service: false, timeout: '10min', dbname: 'postgres', forwarded: true },
  };
  logger.info(`no peer has data: creating the cluster${fromBackup === undefined ? '' : ' from the backup'}`);
  if (fromBackup === undefined) {
    const programs = { owner: ownerFor(dataDirectory), binDirectory: programsOf(binDirectory) };
    const writeCheckedFiles = async (folder: string): Promise<void> => {
      storeAccess(folder, options.access ?? 'restricted');
      await refuseBadFiles(files, { folder, options, ...programs });
      writeNodeFiles(folder, options, files, programs);
    };
    const complete = async (folder: string): Promise<void> => {
      await writeCheckedFiles(folder);
      await runFirstStart(folder, options, programs, stop);
      // A script may have replaced the files.
      writeNodeFiles(folder, options, files, programs);
      await admitSuperuser(folder, programs.owner, programs.owner.name);
      markCreating(folder, options);
    };
    // The files that an interrupted creation was given may be the reason why its server did not start.
    if (contentsOf(options) === 'creating') {
      await writeCheckedFiles(dataDirectory);
      await admitSuperuser(dataDirectory, programs.owner, programs.owner.name);
    }
    const request = { ...base, newServer: { initdbArguments: initdbArguments(), complete } };
    const ready = await prepareInit(request);
    // `init` does not see the settings of `run`.
    const settings = { ...tlsSettingsFor('restricted', files.given, new Map()), ...files.given };
    const hasTls = isOn(new Map(Object.entries(settings)), 'ssl');
    const place = { ...self, dbname: 'postgres', passfile: ready.passfile };
    const tls = hasTls && options.access !== 'open' ? { hasTls, conninfo: firstConninfo(place, hasTls) } : {};
    await runSteps(initSteps({ ...ready, ...tls }, request));
  } else {
    // A new container has lost the password file of the interrupted run.
    const earlier = readRestored(dataDirectory);
    if (earlier !== null)
      storePassword(ownerFor(dataDirectory), earlier.passfile, workerRole, options.password);
    // A restore turns off what reaches outside, unless its own command line sets it.
    const own = settingsOf({ ...options, access: undefined }, files);
    const set = Object.entries({ ...files.given, ...own }).map((one) => one.join('='));
    // Only the backup shows the access, and it may name a certificate that this node does not have.
    const ownTls = (): SettingValues => {
      if (!namesOwnCertificate(own['ssl_cert_file'])) return {};
      const tls = tlsSettingsFor(accessOf(dataDirectory, options), files.given, new Map());
      if (namesOwnCertificate(tls['ssl_key_file'])) provideCertificate(dataDirectory, options);
      return tls;
    };
    const request = { ...base, set, acceptDataLoss: options.acceptDataLoss };
    const { steps, node } = planRestore(await prepareRestore(request), request, ownTls);
    await runSteps(steps);
    reportRestore(node);
  }
  forgetCreating(dataDirectory);
  releaseDataDirectory(dataDirectory);
}

/**
 * Runs `pgkeeper join`. Returns null on success, or else the reason for another attempt. With `replaces`, the data of
 * a removed node give way to a copy.
 */
export async function joinAt(
  { options, stop }: Run,
  master: Peer,
  replaces: boolean,
): Promise<ReportedFailure | null> {
  const { dataDirectory, name, self, passwordFile, binDirectory } = options;
  const args = [
    ...[
      'join',
      '--from',
      peerText(master),
      '-D',
      dataDirectory,
      '--name',
      name,
      '--password-file',
      passwordFile,
    ],
    ...['--host', self.host, '--port', String(self.port), '--no-service', '--forwarded', '--timeout', '20s'],
    ...(binDirectory === undefined ? [] : ['--bin-directory', binDirectory]),
    ...(options.zone === undefined ? [] : ['--zone', options.zone]),
    ...(replaces ? ['--force'] : []),
  ];
  stop.throwIfAborted();
  const child = spawn(runtimePath(), [process.argv[1] ?? '', ...args], {
    stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
    env: { ...process.env, [supervisedVariable]: 'on' },
  });
  let failure: ReportedFailure = { code: null, why: 'join was interrupted' };
  child.on('message', (sent: ReportedFailure) => {
    failure = sent;
  });
  const interrupt = (): boolean => child.kill('SIGTERM');
  stop.addEventListener('abort', interrupt);
  createInterface({ input: child.stderr as Readable }).on('line', (line) => {
    if (line !== '') process.stdout.write(`${line}\n`);
  });
  const [exitCode] = (await once(child, 'close')) as [number | null];
  stop.removeEventListener('abort', interrupt);
  stop.throwIfAborted();
  if (exitCode === exitCodes.usage) throw new CommandFailure(exitCode, failure.why);
  if (failure.code === 'still-master')
    return { ...failure, why: `${name} is still the master in the registry` };
  return exitCode === 0 ? null : failure;
}
