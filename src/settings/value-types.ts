/** The types of value that a setting can have: how help texts show each, and how its text is parsed. */
import { formatDuration, parseDuration } from '../text/duration.js';
import { parseBoolean, parseInteger, parseSize } from '../text/setting-values.js';
import { type HostPart, hostParts, parseHostSetup } from './host-setup.js';
import { type ListenAddress, parseListenAddress } from './http.js';
import { parseConsoles } from './pgbouncer.js';

/** Records why a text is not acceptable. */
type Refuse = (why: string) => void;

export interface ValueType<T> {
  /** What a value looks like, for help texts. */
  readonly placeholder: string;
  /** The text may hold a password, so no message repeats it. */
  readonly isSecret?: true;
  /** After a refusal it returns a stand-in. For a number that is NaN, which fails no further comparison. */
  readonly parse: (text: string, refuse: Refuse) => T;
}

const isOff = (text: string): boolean => ['', 'off'].includes(text.trim().toLowerCase());

function refusedNumber(refuse: Refuse, why: string): number {
  refuse(why);
  return Number.NaN;
}

export function anyText(placeholder: string): ValueType<string> {
  return { placeholder, parse: (text) => text };
}

/** A shell command; '' = none. */
export const command: ValueType<string> = anyText('COMMAND');

export const directory: ValueType<string | null> = { placeholder: 'DIR', parse: (text) => text || null };

export const printableName: ValueType<string> = {
  placeholder: 'NAME',
  parse: (text, refuse) => {
    if (!/^\P{C}{0,63}$/u.test(text)) refuse('must be at most 63 printable characters');
    return text;
  },
};

export const onOff: ValueType<boolean> = {
  placeholder: 'on|off',
  parse: (text, refuse) => {
    const value = parseBoolean(text);
    if (value === null) refuse('must be on or off');
    return value ?? false;
  },
};

export function oneOf<const T extends string>(
  choices: readonly [T, ...T[]],
  placeholder: string = choices.join('|'),
): ValueType<T> {
  return {
    placeholder,
    parse: (text, refuse) => {
      const found = choices.find((choice) => choice === text.trim().toLowerCase());
      if (found === undefined) refuse(`must be one of ${choices.join(', ')}`);
      return found ?? choices[0];
    },
  };
}

export function integer(min: number, max: number): ValueType<number> {
  return {
    placeholder: 'NUMBER',
    parse: (text, refuse) => {
      const value = parseInteger(text);
      if (value !== null && value >= min && value <= max) return value;
      return refusedNumber(refuse, `must be a whole number from ${min} to ${max}`);
    },
  };
}

/** In ms. */
export function duration(minMs: number, maxMs?: number): ValueType<number> {
  return {
    placeholder: 'DURATION',
    parse: (text, refuse) => {
      const parsed = parseDuration(text, maxMs);
      if (parsed.kind === 'problem') return refusedNumber(refuse, parsed.message);
      if (parsed.ms < minMs) return refusedNumber(refuse, `must be at least ${formatDuration(minMs)}`);
      return parsed.ms;
    },
  };
}

/** In ms; 0 = never. Every sample is a commit on the master, so a shorter interval would be a load of its own. */
export const sampleInterval: ValueType<number> = {
  placeholder: 'DURATION',
  parse: (text, refuse) => {
    const ms = duration(0).parse(text, refuse);
    if (ms > 0 && ms < 1000) refuse('must be at least 1s, or 0 to record nothing');
    return ms;
  },
};

/** In ms. It needs a unit: a 7 that was meant as days would run a job every 7 seconds. */
export function interval(maxMs: number): ValueType<number> {
  return {
    placeholder: 'DURATION',
    parse: (text, refuse) =>
      /^[\s\d.+]+$/.test(text)
        ? refusedNumber(refuse, 'needs a unit, as in 6h or 7d')
        : duration(1000, maxMs).parse(text, refuse),
  };
}

/** Like `interval`. It is 0 for `off` and for 0. */
export function intervalOrOff(maxMs: number): ValueType<number> {
  return {
    placeholder: 'DURATION',
    parse: (text, refuse) => (/^\s*(off|0)\s*$/i.test(text) ? 0 : interval(maxMs).parse(text, refuse)),
  };
}

/** In ms after midnight. */
export const timeOfDay: ValueType<number> = {
  placeholder: 'HH:MM',
  parse: (text, refuse) => {
    const match = /^([01]?\d|2[0-3]):([0-5]\d)( ?UTC)?$/i.exec(text.trim());
    if (match === null) return refusedNumber(refuse, 'must be a time of day in UTC, as in 02:00');
    return (Number(match[1]) * 60 + Number(match[2])) * 60_000;
  },
};

/** In bytes. */
export const size: ValueType<number> = {
  placeholder: 'SIZE',
  parse: (text, refuse) =>
    parseSize(text) ?? refusedNumber(refuse, 'is not a size; write it as in 512MB or 1GB'),
};

/**
 * In bytes; null = no limit. 0 is refused, because it means "off" in some settings and would mean the
 * strictest limit here.
 */
export const sizeLimit: ValueType<number | null> = {
  placeholder: 'SIZE',
  parse: (text, refuse) => {
    if (isOff(text)) return null;
    const bytes = parseSize(text);
    if (!Number.isSafeInteger(bytes) || bytes === 0) refuse('must be off or a size above 0, as in 16MB');
    return bytes;
  },
};

/** The conninfos of PgBouncer's admin consoles. */
export const consoles: ValueType<readonly string[]> = {
  placeholder: 'CONNINFO',
  isSecret: true,
  parse: (text, refuse) => {
    const parsed = parseConsoles(text);
    if (parsed.kind === 'consoles') return parsed.conninfos;
    refuse(parsed.message);
    return [];
  },
};

export const hostSetup: ValueType<readonly HostPart[]> = {
  placeholder: hostParts.join(','),
  parse: (text, refuse) => {
    const { parts, unknown } = parseHostSetup(text);
    if (unknown.length > 0) refuse(`must be off, or a list of ${hostParts.join(' and ')}`);
    return parts;
  },
};

/** Null = no listener. */
export const listenAddress: ValueType<ListenAddress | null> = {
  placeholder: 'ADDRESS:PORT',
  parse: (text, refuse) => {
    if (isOff(text)) return null;
    const address = parseListenAddress(text);
    if (address === null) refuse('must be off or ADDRESS:PORT, as in 10.0.0.1:8008, *:8008 or [::1]:8008');
    return address;
  },
};
