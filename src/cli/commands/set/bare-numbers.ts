/** Says what a number without a unit means, because PostgreSQL counts some settings in blocks of 8 kB. Pure. */
import type { Changes, Parameter } from '../../../postgres/registry/cluster-settings.js';
import { keeperPrefix } from '../../../settings/cluster/names.js';
import { definitionOf } from '../../../settings/settings.js';
import { withUnit } from '../../../text/setting-units.js';
import { parseQuantity } from '../../../text/setting-values.js';

function keeperUnitOf(name: string): string | null {
  const kind = definitionOf(name.slice(keeperPrefix.length))?.type.placeholder;
  return kind === 'DURATION' ? 's' : kind === 'SIZE' ? 'B' : null;
}

export function bareNumberWarnings(
  changes: Changes,
  parameters: ReadonlyMap<string, Pick<Parameter, 'unit'>>,
): readonly string[] {
  return Object.entries(changes).flatMap(([name, value]) => {
    const unit = name.startsWith(keeperPrefix) ? keeperUnitOf(name) : parameters.get(name)?.unit;
    const quantity = parseQuantity(value ?? '');
    // 0 and -1 need no unit. They switch something off.
    if (!unit || quantity === null || quantity.unit !== '' || quantity.amount <= 0) return [];
    return [`${name}=${value} has no unit, so it means ${withUnit(String(quantity.amount), unit)}`];
  });
}
