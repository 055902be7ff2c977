/** What becomes of Patroni's configuration, as the operator sees it. Pure. */
import type { SettingValues } from '../../host/machine/options.js';

export interface Verdict {
  readonly settings: SettingValues;
  readonly carriedOver: readonly string[];
  /** pgkeeper does the same job in another way. */
  readonly replaced: readonly string[];
  readonly lost: readonly string[];
  /** These need no consent, because scripts have moved such clusters without it. */
  readonly warnings: readonly string[];
  readonly unknownKeys: readonly string[];
  /** No consent helps against these. */
  readonly obstacles: readonly string[];
}

export type Part = Partial<Verdict>;

export function combined(parts: readonly Part[]): Verdict {
  const all = (key: Exclude<keyof Verdict, 'settings'>): readonly string[] => [
    ...new Set(parts.flatMap((part) => part[key] ?? [])),
  ];
  return {
    settings: Object.fromEntries(parts.flatMap(({ settings = {} }) => Object.entries(settings))),
    carriedOver: all('carriedOver'),
    replaced: all('replaced'),
    lost: all('lost'),
    warnings: all('warnings'),
    unknownKeys: all('unknownKeys'),
    obstacles: all('obstacles'),
  };
}

/** A value of --set wins, and the line then shows it. */
export function carried(what: string, settings: SettingValues, given: SettingValues): Part {
  const lines = Object.entries(settings).map(([name, value]) =>
    name in given ? `${name} = '${given[name]}' (from --set)` : `${name} = '${value}'`,
  );
  return { settings, carriedOver: [`${what}: ${lines.join(', ')}`] };
}

export function verdictLines({
  carriedOver,
  replaced,
  lost,
  unknownKeys,
  warnings,
}: Verdict): readonly string[] {
  const groups = [
    ['Carried over from Patroni:', carriedOver],
    ['Replaced:', replaced],
    ['Lost:', lost],
    ['Not known to pgkeeper, and so lost:', unknownKeys],
    ['This changes too, so check it before the move:', warnings],
  ] as const;
  return groups.flatMap(([title, lines]) =>
    lines.length === 0 ? [] : [title, ...lines.map((line) => `  - ${line}`)],
  );
}
