/** Checks the name of a zone before anything is changed. pgkeeper.set_zone has the same rule. */
import { wrongUsage } from './exit-codes.js';

export function checkZone(what: string, zone: string | undefined): void {
  if (zone === undefined || (/^[A-Za-z0-9][\w.-]{0,62}$/.test(zone) && zone.toLowerCase() !== 'default'))
    return;
  throw wrongUsage(`${what}: ${JSON.stringify(zone.slice(0, 63))} is not the name of a zone`, [
    'Use 1 to 63 letters, digits, dots, hyphens and underscores, and not "default".',
  ]);
}
