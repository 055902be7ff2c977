/** The value of pg_keeper.host_setup: what `join` sets up on each new host besides the node. */

export const hostSetupSetting = 'pg_keeper.host_setup';

export const hostParts = ['pool', 'backups'] as const;
export type HostPart = (typeof hostParts)[number];

export interface HostSetup {
  readonly parts: readonly HostPart[];
  /** Root acts on this setting, which the database can change. So any other word means nothing. */
  readonly unknown: readonly string[];
}

export function parseHostSetup(text: string): HostSetup {
  const words = text.toLowerCase().split(/[\s,]+/);
  const known: readonly string[] = ['', 'off', ...hostParts];
  return {
    parts: hostParts.filter((part) => words.includes(part)),
    unknown: words.filter((word) => !known.includes(word)),
  };
}

export const formatHostSetup = (parts: readonly HostPart[]): string => parts.join(', ');
