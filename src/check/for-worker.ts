/**
 * `pgkeeper check-for-worker`: the checks that a worker runs now and then (check/check-watch.ts). It prints
 * the faults that the diagnosis of a poll lacks, and no advice.
 */

import { connect, type Session } from '../cluster/connection/session.js';
import { type Finding, shortFix } from '../cluster/diagnosis/finding.js';
import { failedCheckCode } from '../cluster/diagnosis/subjects/failed-checks.js';
import { pollAsked, pollWithReplicas } from '../cluster/polls/cluster-poll.js';
import { pollMoveFacts, searchTimeoutsMs } from '../cluster/polls/move-facts.js';
import { isUnexpected, readFailureOf } from '../cluster/polls/read-failure.js';
import { maskConninfo } from '../core/formats/conninfo.js';
import { diagnose, troublesOf } from '../diagnosis/diagnose.js';
import type { CheckResult, FailedCheck } from '../postgres/reports/worker-report.js';
import { actAsOwnerOf, becomeOwnerOf } from '../process/become-owner.js';
import { givenDataPath, type LoadedSettings, loadSettings } from '../settings/load.js';
import { inheritedRequest } from '../settings/worker-sources.js';
import { type ExitCode, exitCodes, wrongUsage } from '../terminal/exit-codes.js';
import { print } from '../terminal/output.js';
import { clusterChecks, runInOrder, serverChecks } from './checks.js';
import { postmasterHere } from './own-host.js';
import { askPeers } from './peers.js';

const checks = [...serverChecks, ...clusterChecks];
const ofEveryHost = checks.flatMap((check) => (check.worker === 'every-host' ? [check.runInWorker] : []));
const ofMaster = checks.flatMap((check) => (check.worker === 'master' ? [check.runInWorker] : []));

export async function runCheckForWorker(withCluster: boolean): Promise<ExitCode> {
  const request = inheritedRequest();
  if (request === null) throw wrongUsage('only a worker runs this command', ['Run pgkeeper check.']);
  const given = givenDataPath(request);
  if (given !== undefined) actAsOwnerOf(given);
  const settings = await loadSettings(request);
  becomeOwnerOf(settings.dataDirectory ?? '/');
  // Null lets the last result stand. The trial logins report a server that refuses the workers.
  const result = await faultsOf(settings, withCluster).catch((error: unknown) =>
    isUnexpected(readFailureOf(error)) ? Promise.reject(error) : { faults: null },
  );
  print(JSON.stringify(result));
  return exitCodes.done;
}

async function faultsOf(settings: LoadedSettings, withCluster: boolean): Promise<CheckResult> {
  const name = settings.values.get('node_name')?.text ?? 'this server';
  const session = await connect(settings.ownConninfo);
  try {
    const ofHost = failedChecks(await hostFindings(session, settings, name), true);
    if (!withCluster) return { faults: ofHost, isPartial: false };
    const { findings, isPartial } = await clusterFindings(session, settings, name);
    return { faults: [...ofHost, ...failedChecks(findings, false)], isPartial };
  } finally {
    await session.client.end().catch(() => undefined);
  }
}

function failedChecks(found: readonly Finding[], isOfHost: boolean): readonly FailedCheck[] {
  return found
    .filter(({ level, isFault }) => level === 'problem' || isFault === true)
    .map((one) => ({
      node: one.node,
      topic: one.topic,
      text: maskConninfo(one.text),
      fix: maskConninfo(shortFix(one) ?? 'run pgkeeper check'),
      isOfHost,
    }));
}

async function hostFindings(
  session: Session,
  settings: LoadedSettings,
  name: string,
): Promise<readonly Finding[]> {
  const { dataDirectory } = settings;
  const postmaster = dataDirectory === null ? null : await postmasterHere(session, dataDirectory);
  const { inRecovery, registry } =
    postmaster === null ? { inRecovery: false, registry: null } : (await pollAsked(session)).observation;
  return runInOrder(ofEveryHost, { session, settings, name, postmaster, inRecovery, registry });
}

/** The trial logins test the connections between the nodes, and a standby's worker reports what harms a failover. */
async function clusterFindings(
  session: Session,
  settings: LoadedSettings,
  name: string,
): Promise<{ readonly findings: readonly Finding[]; readonly isPartial: boolean }> {
  const cluster = await pollWithReplicas(session);
  if (cluster === null) return { findings: [], isPartial: false };
  const peers = await askPeers(cluster, false);
  const { facts: servers, failed } = peers;
  const isPartial = failed.some(({ node }) => !servers.some((one) => one.name === node));
  const facts = servers.find((one) => one.name === name);
  if (facts === undefined) return { findings: failed, isPartial: true };
  const known = troublesOf(diagnose({ cluster })).filter(({ code }) => code !== failedCheckCode);
  const moveFacts = await pollMoveFacts(cluster, searchTimeoutsMs.thorough);
  const { inRecovery } = facts;
  const input = { session, settings, name, postmaster: null, inRecovery, registry: cluster.registry };
  const findings = [
    ...diagnose({ cluster, servers, moveFacts }).findings,
    ...(await runInOrder(ofMaster, { ...input, facts, cluster, peers, moveFacts, unread: [] })),
  ].filter(({ node, topic }) => !known.some((one) => one.node === node && one.topic === topic));
  return { findings: [...failed, ...withRightsOnce(findings)], isPartial };
}

/** A role is the same on every node. Its faults would otherwise fill the report, and all its texts would be cut. */
function withRightsOnce(findings: readonly Finding[]): readonly Finding[] {
  return findings.filter(
    (one) =>
      one.topic !== 'rights' ||
      one === findings.find(({ topic, text }) => topic === one.topic && text === one.text),
  );
}
