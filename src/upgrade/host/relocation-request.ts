/**
 * How a worker has root change the units. The worker leaves a file in the data directory, and exits. systemd then
 * runs the upgrade unit before it starts the worker again. So no worker runs during the move, and every start
 * of the worker resumes a move that was interrupted. Root takes the plan only from its own unit file.
 */
import { join } from 'node:path';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { markedFiles, unitFolder } from '../../process/systemd/installed-units.js';
import type { RelocationPlan } from './relocation-plan.js';

/** The worker's exit code that asks for the upgrade unit. */
export const relocationExitCode = 75;

export const requestFileOf = (dataDirectory: string): string => join(dataDirectory, 'pgkeeper.relocate');

export interface UpgradeUnitFiles {
  readonly service: string;
  /** Makes the worker's unit start the service. */
  readonly dropIn: string;
  /** The reason why the last run of the service failed. */
  readonly failure: string;
}

/** `worker` is the name of the worker's unit, without ".service". */
export function upgradeUnitFiles(worker: string): UpgradeUnitFiles {
  return {
    service: join(unitFolder, `${worker}-upgrade.service`),
    dropIn: join(unitFolder, `${worker}.service.d`, 'pgkeeper-upgrade.conf'),
    failure: `/run/${worker}-upgrade.failure`,
  };
}

export const isUpgradeUnit = (name: string): boolean => name.endsWith('-upgrade.service');

export interface PreparedPlan extends RelocationPlan {
  readonly unit: NonNullable<RelocationPlan['unit']>;
  /** The owner of the data directory. */
  readonly uid: number;
  /** The text of the server's new unit, if that replaces a vendor's. */
  readonly newUnit: string | null;
}

const planStart = '# Plan: ';

export const planLine = (plan: PreparedPlan): string => `${planStart}${JSON.stringify(plan)}`;

export function planInUnit(file: string): PreparedPlan | null {
  const lines = readFileOrEmpty(file).split('\n');
  const line = lines.find((one) => one.startsWith(planStart));
  return line === undefined ? null : (JSON.parse(line.slice(planStart.length)) as PreparedPlan);
}

/** The plan that `install-units --new-bin` has left for this server, before or after the move of its data. */
export function preparedPlan(dataDirectory: string): PreparedPlan | null {
  const plans = [...markedFiles().values()].flat().filter(isUpgradeUnit).map(planInUnit);
  return plans.find((plan) => [plan?.data.from, plan?.data.to].includes(dataDirectory)) ?? null;
}
