/** The options that `init` and `join` share, and their validation. */

import { nodeNameProblem } from '../../settings/check.js';
import { sizeProblem } from '../../settings/cluster/names.js';
import { wrongUsage } from '../../terminal/exit-codes.js';
import { checkHost } from '../../terminal/host-option.js';
import { parseTimeout } from '../../terminal/timeout-option.js';
import { checkZone } from '../../terminal/zone-option.js';

export interface SetupOptions {
  readonly dataDirectory: string;
  readonly name: string;
  readonly host?: string;
  readonly replicationHost?: string;
  readonly zone?: string;
  readonly port?: string;
  readonly passwordFile?: string;
  /** True with -W, and false with -w. */
  readonly password?: boolean;
  readonly set?: readonly string[];
  readonly binDirectory?: string;
  readonly restart?: boolean;
  /** The address of --host need not be one of this host: a proxy or a Service may forward it. */
  readonly forwarded?: boolean;
  /** False with --no-service. */
  readonly service: boolean;
  readonly timeout: string;
  readonly dryRun?: boolean;
  readonly json?: boolean;
  /** Only --from-patroni sets this. Patroni may then still run, and the server must not be restarted. */
  readonly replacesPatroni?: PatroniFacts;
}

export interface PatroniFacts {
  /** The user and the password with which Patroni logs in as a superuser. */
  readonly superuser: Readonly<Record<string, string>>;
  /** The members that have not moved yet, this one included. */
  readonly members: readonly string[];
  /** The name of Patroni's slot for a member. */
  readonly slotOf: (member: string) => string;
  /** Patroni's copies of logical slots that no worker takes over. */
  readonly logicalCopies: readonly string[];
}

export type SettingValues = Readonly<Record<string, string>>;

export interface NodeRequest {
  readonly port: number | null;
  /** The values of --set. */
  readonly settings: SettingValues;
  readonly timeoutMs: number;
}

export function nodeRequestOf(options: SetupOptions): NodeRequest {
  const { name, host, port, dataDirectory } = options;
  const problem = nodeNameProblem(name);
  if (problem !== null) throw wrongUsage(`--name "${name}" ${problem}`);
  if (dataDirectory === '' || /\p{Cc}/u.test(dataDirectory))
    throw wrongUsage('-D: give a directory whose name has no control characters');
  if (host !== undefined) checkHost('--host', host);
  if (options.replicationHost !== undefined) checkHost('--replication-host', options.replicationHost);
  checkZone('--zone', options.zone);
  if (port !== undefined && !(/^\d{1,5}$/.test(port) && Number(port) >= 1 && Number(port) <= 65_535))
    throw wrongUsage(`--port "${port}": give a number from 1 to 65535`);
  return {
    port: port === undefined ? null : Number(port),
    settings: Object.fromEntries((options.set ?? []).map(settingOf)),
    timeoutMs: parseTimeout(options),
  };
}

const flagOfSetting: ReadonlyMap<string, string> = new Map([
  ['port', '--port'],
  ['pg_keeper.node_name', '--name'],
  ['data_directory', '-D'],
]);

function settingOf(text: string): readonly [string, string] {
  const [, typed, value] = /^([A-Za-z_][\w.]*)=(.*)$/s.exec(text) ?? [];
  if (typed === undefined || value === undefined) throw wrongUsage(`--set "${text}": give NAME=VALUE`);
  const name = typed.toLowerCase();
  const flag = flagOfSetting.get(name);
  if (flag !== undefined) throw wrongUsage(`--set ${name}: use ${flag} instead`);
  const tooLong = sizeProblem(name, value);
  if (tooLong !== null) throw wrongUsage(`--set: ${tooLong}`);
  return [name, value];
}
