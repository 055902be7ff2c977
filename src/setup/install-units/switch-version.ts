/**
 * `pgkeeper switch-version`: root's part of a major upgrade, which the upgrade unit runs between two workers. Every
 * step can be repeated, and the unit removes itself last. The server's files are touched only with its user's rights.
 */
import { existsSync, statSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { isRoot } from '../../host/machine/owner.js';
import { flushUnitLinks, systemctl } from '../../host/units/services.js';
import { idsOf } from '../../process/accounts.js';
import { withRightsOf } from '../../process/change-user.js';
import { isLink } from '../../process/copy/outside-paths.js';
import { makeFolder, moveEntry, removeEntry, replaceFile, rewriteFile } from '../../process/files/durable.js';
import { listNames } from '../../process/files/lookup.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { markedDirectory, markedFiles, unitFolder } from '../../process/systemd/installed-units.js';
import { type ExitCode, exitCodes, refused } from '../../terminal/exit-codes.js';
import { printStderr } from '../../terminal/output.js';
import { messageOf } from '../../text/error-text.js';
import { moveCluster, obstacleTo } from '../../upgrade/host/debian-move.js';
import { dropInsOf, fitsNewUnit, withNewNames } from '../../upgrade/host/relocation-plan.js';
import { type PreparedPlan, planInUnit, upgradeUnitFiles } from '../../upgrade/host/relocation-request.js';

/** `worker` is the name of the worker's unit, without ".service". */
export async function runSwitchVersion(worker: string): Promise<ExitCode> {
  if (!isRoot()) throw refused('only root can change units');
  const { service, dropIn, failure } = upgradeUnitFiles(worker);
  const plan = planInUnit(service);
  try {
    if (plan !== null) await carryOut(plan);
  } catch (error) {
    replaceFile(failure, messageOf(error), { mode: 0o644 });
    throw error;
  }
  for (const path of [failure, service, dropIn]) removeEntry(path);
  await systemctl('daemon-reload');
  return exitCodes.done;
}

async function carryOut(plan: PreparedPlan): Promise<void> {
  const { major, data, unit } = plan;
  const asOwner = (work: () => void): void => withRightsOf(idsOf(plan.uid), work);
  asOwner(() => refuseUnready(plan));
  // The new unit must have its fence before Debian sees the new cluster, and starts it at a boot.
  if (unit.to !== unit.from) createNewUnit(plan);
  asOwner(() => moveCluster(plan));
  if (unit.to !== unit.from) await retireOldUnit(plan);
  for (const path of filesToCorrect(plan)) {
    const text = readFileOrEmpty(path);
    if (withNewNames(plan, text) !== text) rewriteFile(path, withNewNames(plan, text));
  }
  await systemctl('daemon-reload');
  // This fails if systemd has forgotten the old unit.
  await systemctl('reset-failed', '--', unit.from).catch(() => undefined);
  printStderr(`${unit.to} now runs PostgreSQL ${major} in ${data.to}`);
}

function refuseUnready(plan: PreparedPlan): void {
  const { major, data } = plan;
  const path = existsSync(data.from) ? data.from : data.to;
  if (readFileOrEmpty(join(path, 'PG_VERSION')).trim() !== String(major))
    throw refused(`the data in ${path} are not of PostgreSQL ${major}, so the units stay as they are`);
  const obstacle = obstacleTo(plan);
  if (obstacle !== null) throw refused(obstacle);
}

/** The files of the old unit that the new one gets, each with its new path. */
function carriedFiles({ unit }: PreparedPlan): readonly (readonly [string, string])[] {
  const dropIns = dropInsOf(unit.from)
    .filter((path) => fitsNewUnit(unit, path))
    .map((path) => [path, join(dirname(dirname(path)), `${unit.to}.d`, basename(path))] as const);
  // `systemctl edit --full` makes such a copy of Debian's template.
  const copy = join(unitFolder, unit.from);
  const hasCopy = unit.how === 'renamed' && existsSync(copy) && !isLink(copy);
  return hasCopy ? [...dropIns, [copy, join(unitFolder, unit.to)]] : dropIns;
}

function createNewUnit(plan: PreparedPlan): void {
  if (plan.newUnit !== null)
    replaceFile(join(unitFolder, plan.unit.to), withNewNames(plan, plan.newUnit), { mode: 0o644 });
  for (const [from, to] of carriedFiles(plan)) {
    // An operator may have written the new unit's drop-in already.
    if (existsSync(to) && markedDirectory(readFileOrEmpty(from)) === null) continue;
    makeFolder(dirname(to), 0o755);
    replaceFile(to, withNewNames(plan, readFileOrEmpty(from)), statSync(from, { throwIfNoEntry: false }));
  }
}

async function retireOldUnit(plan: PreparedPlan): Promise<void> {
  const { from, to, how } = plan.unit;
  if (how === 'replaced') {
    await systemctl('enable', '--no-reload', '--', to);
    // The old package may be gone.
    await systemctl('disable', '--no-reload', '--', from).catch(() => undefined);
    flushUnitLinks();
  } else
    for (const folder of listNames(unitFolder).filter((name) => /\.(wants|requires)$/.test(name)))
      if (isLink(join(unitFolder, folder, from)))
        moveEntry(join(unitFolder, folder, from), join(unitFolder, folder, to));
  const copied = carriedFiles(plan).filter(
    ([old, copy]) => readFileOrEmpty(copy) === withNewNames(plan, readFileOrEmpty(old)),
  );
  const marked = dropInsOf(from).filter((path) => markedDirectory(readFileOrEmpty(path)) !== null);
  for (const path of [...copied.map(([old]) => old), ...marked]) {
    removeEntry(path);
    if (dirname(path).endsWith('.d') && listNames(dirname(path)).length === 0) removeEntry(dirname(path));
  }
}

/** pgkeeper's files, the two units with their drop-ins, and the environment files of the worker. */
function filesToCorrect({ data, unit }: PreparedPlan): readonly string[] {
  const filesOf = (name: string): readonly string[] => [join(unitFolder, name), ...dropInsOf(name)];
  const workers = filesOf(`${unit.worker}.service`);
  const environments = workers.flatMap(
    (path) => readFileOrEmpty(path).match(/(?<=^EnvironmentFile=-?)\/.*$/gm) ?? [],
  );
  const { service, dropIn } = upgradeUnitFiles(unit.worker);
  return [...(markedFiles().get(data.from) ?? []), ...filesOf(unit.to), ...workers, ...environments].filter(
    (path) => path !== service && path !== dropIn,
  );
}
