/** Values that are the operator's to choose, but that weaken a promise of pgkeeper. Each gets a warning. Pure. */
import type { Changes } from '../../postgres/registry/cluster-settings.js';
import { parseBoolean } from '../../text/setting-values.js';

const risks: readonly (readonly [name: string, values: readonly string[], harm: string])[] = [
  ['fsync', ['off'], 'a power cut can damage the data, and lose commits that a standby has confirmed'],
  ['synchronous_commit', ['off', 'local'], 'commits wait for no standby, so a failover can lose them'],
  [
    'synchronous_commit',
    ['remote_write'],
    'a standby confirms a commit before it is on its disk, so a power cut there can lose it',
  ],
  [
    'password_encryption',
    ['md5'],
    "the workers' role could not log in by scram-sha-256 after its next change of password",
  ],
  [
    'default_transaction_read_only',
    ['on'],
    'clients with target_session_attrs=read-write find no master. The workers are not affected',
  ],
];

export function riskWarnings(changes: Changes): readonly string[] {
  return risks.flatMap(([name, values, harm]) => {
    const given = changes[name]?.trim().toLowerCase() ?? '';
    const flag = parseBoolean(given);
    return values.includes(flag === null ? given : flag ? 'on' : 'off') ? [`${name}=${given}: ${harm}`] : [];
  });
}
