/** The offset of a local time whose zone is given by name, or by an abbreviation as in the server's log. Pure. */
import { wrongUsage } from '../../terminal/exit-codes.js';

const hourMs = 3_600_000;

/** In hours. The tz database uses some abbreviations for several zones. */
const abbreviations: Readonly<Record<string, readonly number[]>> = {
  ...{
    SST: [-11],
    HST: [-10],
    HDT: [-9],
    AKST: [-9],
    AKDT: [-8],
    PST: [-8, 8],
    PDT: [-7],
    MST: [-7],
    MDT: [-6],
  },
  ...{
    CST: [-6, -5, 8],
    CDT: [-5, -4],
    EST: [-5],
    EDT: [-4],
    AST: [-4],
    ADT: [-3],
    NST: [-3.5],
    NDT: [-2.5],
  },
  ...{
    WET: [0],
    WEST: [1],
    BST: [1],
    CET: [1],
    CEST: [2],
    MET: [1],
    MEST: [2],
    EET: [2],
    EEST: [3],
    MSK: [3],
  },
  ...{
    WAT: [1],
    CAT: [2],
    SAST: [2],
    EAT: [3],
    IST: [1, 2, 5.5],
    IDT: [3],
    PKT: [5],
    WIB: [7],
    WITA: [8],
    WIT: [9],
  },
  ...{
    HKT: [8],
    JST: [9],
    KST: [9],
    CHST: [10],
    AWST: [8],
    ACST: [9.5],
    ACDT: [10.5],
    AEST: [10],
    AEDT: [11],
  },
  ...{ NZST: [12], NZDT: [13] },
};

/** Null for an unknown zone. */
function offsetAt(timeZone: string, ms: number): number | null {
  try {
    const text = new Intl.DateTimeFormat('en', { timeZone, timeZoneName: 'longOffset' }).format(ms);
    const [, sign, hours = 0, minutes = 0] = /([+-])(\d\d):(\d\d)/.exec(text) ?? [];
    return (sign === '-' ? -1 : 1) * (Number(hours) * hourMs + Number(minutes) * 60_000);
  } catch {
    return null;
  }
}

function offsetText(ms: number): string {
  return `${ms < 0 ? '-' : '+'}${new Date(Math.abs(ms)).toISOString().slice(11, 16)}`;
}

/**
 * In ms. `localMs` is the written time, read as UTC. `ownZones` are the server's, which settle an ambiguous
 * abbreviation. Null for an unknown zone.
 */
export function offsetOf(zone: string, localMs: number, ownZones: readonly string[]): number | null {
  const holds = (name: string, offset: number): boolean => offsetAt(name, localMs - offset) === offset;
  const listed = Object.hasOwn(abbreviations, zone.toUpperCase())
    ? abbreviations[zone.toUpperCase()]
    : undefined;
  if (listed === undefined && (!zone.includes('/') || offsetAt(zone, localMs) === null)) return null;
  const all =
    listed?.map((hours) => hours * hourMs) ??
    [...new Set([-24, 24].map((hours) => offsetAt(zone, localMs + hours * hourMs) ?? 0))].filter((one) =>
      holds(zone, one),
    );
  const own = listed === undefined ? [] : all.filter((one) => ownZones.some((name) => holds(name, one)));
  const [offset, other] = own.length === 1 ? own : all;
  if (offset === undefined)
    throw wrongUsage(`--target-time: ${zone} skips that time when its clocks change`, ['Give an offset.']);
  if (other !== undefined)
    throw wrongUsage(`--target-time: that time is ambiguous in ${zone}`, [
      `Give an offset in place of ${zone}: ${all.map(offsetText).join(' or ')}.`,
    ]);
  return offset;
}
