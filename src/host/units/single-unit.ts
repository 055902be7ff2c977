/** One unit starts a server. This file chooses that unit, and says what happens to the others. It only reads. */
import { basename, dirname, join } from 'node:path';
import { unitFolder } from '../../process/systemd/installed-units.js';
import { isSamePath, type StartingUnit } from '../../process/systemd/starting-units.js';
import { refused } from '../../terminal/exit-codes.js';
import { startConditions } from './ownership-units.js';
import { type FenceFacts, plainDropIn, type UnitFacts } from './unit-files.js';

/** A unit that would run this server just as planned. An enabled one comes first. */
export function fittingUnit(
  units: readonly StartingUnit[],
  { binDirectory, configFile, user }: Pick<UnitFacts, 'binDirectory' | 'configFile' | 'user'>,
): string | null {
  const fitting = units.filter(
    (unit) =>
      unit.binDirectory !== null &&
      isSamePath(join(unit.binDirectory, 'postgres'), join(binDirectory, 'postgres')) &&
      isSamePath(unit.folder, dirname(configFile)) &&
      unit.user === user &&
      unit.canBeEnabled &&
      !unit.hasOptions,
  );
  return (fitting.find(({ isEnabled }) => isEnabled) ?? fitting[0])?.name ?? null;
}

/** The other units that start at boot. It refuses if `server` could not take their place. */
export function unitsToDisable(units: readonly StartingUnit[], server: string): readonly StartingUnit[] {
  const others = units.filter(({ name, isEnabled }) => isEnabled && name !== server);
  if (others.length > 0 && units.some(({ name, canBeEnabled }) => name === server && !canBeEnabled))
    throw refused(
      `${others[0]?.name} starts this server at boot, and its unit ${server} cannot be enabled instead`,
      [`Add WantedBy=multi-user.target to the section [Install] of ${server}.`],
    );
  return others;
}

/** A disabled unit needs the fence too, because root or another unit can still start it. */
export function fenceFiles(
  units: readonly StartingUnit[],
  facts: FenceFacts,
  worker: string,
): ReadonlyMap<string, string> {
  const text = `${plainDropIn(facts)}\n[Unit]\n${startConditions(facts.dataDirectory, basename(worker, '.service'))}`;
  return new Map(units.map(({ name }) => [join(unitFolder, `${name}.d`, 'pgkeeper-fence.conf'), text]));
}
