/** The files of `install-units --new-bin`. They do nothing until the worker asks for the change of version. */
import { existsSync } from 'node:fs';
import { basename, join } from 'node:path';
import { ownerFor } from '../../host/machine/owner.js';
import { directoryToRead } from '../../host/node/local-server.js';
import { refuseLostOptions, type Services } from '../../host/units/services.js';
import { command, rejectControlCharacters, serverUnit, unitPath } from '../../host/units/unit-files.js';
import { type PostgresInstallation, readInstallation } from '../../process/find-postgres.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { markedDirectory, unitFolder, unitMark } from '../../process/systemd/installed-units.js';
import { refused, wrongUsage } from '../../terminal/exit-codes.js';
import { planRelocation } from '../../upgrade/host/relocation-plan.js';
import {
  type PreparedPlan,
  planLine,
  relocationExitCode,
  requestFileOf,
  upgradeUnitFiles,
} from '../../upgrade/host/relocation-request.js';

export function newInstallation(binDirectory: string): PostgresInstallation {
  const target = readInstallation(binDirectory, (message) => wrongUsage(`--new-bin: ${message}`));
  // The path also goes into units that an operator has written, with whatever quoting they have.
  if (!/^[\w./+@,=~-]+$/.test(binDirectory))
    throw refused(`${JSON.stringify(binDirectory)} has a character that needs quoting in a unit`, [
      'Give a symbolic link with a plain name instead.',
    ]);
  return target;
}

/** The contents of each file, by its path. Empty if the server's unit runs these programs already. */
export async function upgradeFiles(
  dataDirectory: string,
  { server, worker }: Services,
  target: PostgresInstallation,
  program: readonly string[],
): Promise<ReadonlyMap<string, string>> {
  const directory = directoryToRead(dataDirectory);
  const { unit, ...rest } = planRelocation(directory, target, {
    server,
    worker: basename(worker, '.service'),
  });
  if (unit === null) return new Map();
  const { name: user, uid, gid } = ownerFor(dataDirectory);
  const isReplaced = unit.how === 'replaced';
  const newFile = join(unitFolder, unit.to);
  if (isReplaced && existsSync(newFile) && markedDirectory(readFileOrEmpty(newFile)) !== dataDirectory)
    throw refused(`${newFile} exists, and the upgraded server needs that name`, ['Move it away.']);
  if (isReplaced) await refuseLostOptions(dataDirectory, 'Then run this again.');
  const { configFile } = directory;
  const facts = { dataDirectory, configFile, binDirectory: target.binDirectory, user, gid, program };
  const plan = { ...rest, unit, uid, newUnit: isReplaced ? serverUnit(facts) : null };
  const { service, dropIn } = upgradeUnitFiles(unit.worker);
  const head = `${unitMark(dataDirectory)}\n# The upgrade to PostgreSQL ${target.major} removes this file.\n`;
  return new Map([
    [service, `${head}${planLine(plan)}\n\n${upgradeService(plan, program)}`],
    [dropIn, `${head}\n${workerDropIn(basename(service))}`],
  ]);
}

function upgradeService({ major, data, unit }: PreparedPlan, program: readonly string[]): string {
  const conditions = [...new Set([data.from, data.to])].map(
    (path) => `ConditionPathExists=|${rejectControlCharacters(requestFileOf(path)).replaceAll('%', '%%')}`,
  );
  return `[Unit]
Description=pgkeeper: change of ${unit.from} to PostgreSQL ${major}
# Every start of the worker starts this unit. It is skipped unless the worker has asked for it.
${conditions.join('\n')}
RequiresMountsFor=${unitPath(data.from)}
Before=${[...new Set([`${unit.worker}.service`, unit.from, unit.to])].join(' ')}
StartLimitIntervalSec=0

[Service]
Type=oneshot
ExecStart=${command([...program, 'switch-version', '--worker', unit.worker])}
TimeoutStartSec=120s
SyslogIdentifier=pgkeeper
`;
}

function workerDropIn(service: string): string {
  return `[Unit]
Wants=${service}

[Service]
# The worker exits with this code when the units must change.
SuccessExitStatus=${relocationExitCode}
RestartForceExitStatus=${relocationExitCode}
`;
}
