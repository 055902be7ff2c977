/** Finds units and drop-ins that pgkeeper has installed and that are gone. */

import { basename, dirname } from 'node:path';
import { type Finding, faultAbout } from '../../cluster/diagnosis/finding.js';
import { dropInName } from '../../host/units/ownership-units.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { workerPid } from '../../process/single-worker.js';
import {
  installedUnit,
  isListening,
  markedFiles,
  systemdRuns,
  unitInCgroup,
} from '../../process/systemd/installed-units.js';
import { unitsStarting } from '../../process/systemd/starting-units.js';
import { enabledUnits, readUnit, unitSearchPath } from '../../process/systemd/unit-definitions.js';

const topic = 'unit files';

/** For a server that runs on this host. */
export function unitFileFindings(node: string, dataDirectory: string): readonly Finding[] {
  if (!systemdRuns()) return [];
  const pid = workerPid(dataDirectory);
  const cgroup = pid === null ? '' : readFileOrEmpty(`/proc/${pid}/cgroup`);
  // The units of a user's own systemd lie elsewhere.
  const running = cgroup.includes('/user@') ? null : unitInCgroup(cgroup);
  const worker = running?.startsWith('pgkeeper') === true ? running : null;
  const { gone, lacking } = missingUnitFiles(dataDirectory, worker);
  if (gone.length > 0) {
    const text = `the file of ${gone.join(' and ')} is gone, so the next boot does not start it`;
    const fix = 'as root on that host, repeat the pgkeeper init or join that set it up';
    return [faultAbout(node, topic, text, fix)];
  }
  const fix = 'as root on that host: pgkeeper install-units';
  if (lacking.length > 0) return [faultAbout(node, topic, `systemd's files lack ${lacking.join(', ')}`, fix)];
  const unit = installedUnit(dataDirectory);
  if (unit !== null && worker !== null && !enabledUnits(unitSearchPath).includes(worker)) {
    const text = `${worker} is disabled, so the next boot does not start the worker`;
    return [faultAbout(node, topic, text, `as root on that host: systemctl enable ${worker}`)];
  }
  if (unit === null || isListening(unit)) return [];
  const text = `nothing listens on ${unit.startSocket}, so the worker could not start the server after a crash`;
  return [faultAbout(node, topic, text, fix)];
}

/** `gone` are the units of the worker and the server. `install-units` writes the `lacking` ones. */
export function missingUnitFiles(
  dataDirectory: string,
  running: string | null,
  folders = unitSearchPath,
): { readonly gone: readonly string[]; readonly lacking: readonly string[] } {
  const marked = markedFiles(folders[0]).get(dataDirectory) ?? [];
  const installed = installedUnit(dataDirectory, folders[0]);
  const server = installed?.name;
  // After a reload without the worker's unit, systemd's watchdog ends the worker. The start socket is named after it.
  const worker =
    running ?? (installed && basename(installed.startSocket).replace('-start.socket', '.service'));
  const gone = [worker ?? [], server ?? []].flat().filter((name) => readUnit(name, folders) === null);
  // `check` advises a manual installation to add them.
  if (marked.length === 0) return { gone, lacking: [] };
  const names = marked.map((path) =>
    path.endsWith('.conf') ? `${basename(dirname(path))}/${basename(path)}` : basename(path),
  );
  const stem = worker?.replace(/\.service$/, '');
  const added = [
    ...(stem === undefined
      ? []
      : ['-start.socket', '-start@.service', '-handover.service'].map((end) => stem + end)),
    ...[worker ?? [], server ?? []].flat().map((unit) => `${unit}.d/${dropInName}`),
  ];
  const unfenced = unitsStarting(dataDirectory, folders).filter(
    ({ name, isEnabled, isFenced }) => !isFenced && (isEnabled || name === server),
  );
  return {
    gone,
    lacking: [
      ...unfenced.map(({ name }) => `fence-after-boot in ${name}`),
      ...added.filter((name) => !names.includes(name)),
    ],
  };
}
