/** Finds the logins of this host that bypass the workers' password file, and so would keep the old password. */
import { followConninfo } from '../../core/detection/following.js';
import { keywordOf } from '../../core/formats/conninfo.js';
import type { Voter } from '../../core/model/types.js';
import { parseTarget } from '../../postgres/client/connect.js';
import {
  type Keywords,
  passwordIn,
  resolveKeywords,
  targetIn,
  withCredentialsOf,
} from '../../postgres/client/connection-parameters.js';
import { ConninfoError } from '../../postgres/client/failure.js';
import { probeConninfo } from '../../postgres/client/receiver-probe.js';
import { inHome } from '../../postgres/client/service-file.js';
import type { PasswordOverride } from '../../postgres/reports/password-report.js';
import type { PreparedPassword } from '../../process/password-change.js';

export interface HostLogins {
  readonly ownConninfo: string;
  readonly primaryConninfo: string;
  /** Without the witnesses, whose roles do not change. */
  readonly servers: readonly Voter[];
  readonly serverEnvironment: Readonly<Record<string, string>>;
  /** The home of the server's user, if this process runs as another user. */
  readonly home: string | undefined;
}

export function findPasswordOverrides(
  { ownConninfo, primaryConninfo, servers, serverEnvironment, home }: HostLogins,
  { old, next }: PreparedPassword,
): readonly PasswordOverride[] {
  const [passfile, role] = [keywordOf(ownConninfo, 'passfile'), parseTarget(ownConninfo).user];
  const isOld = (password: string | undefined): boolean => Boolean(password) && password !== next;
  const bypasses = (keywords: Keywords, database?: string): boolean =>
    targetIn(keywords).user === role &&
    (Boolean(keywords.get('password')) || (keywords.get('passfile') || inHome('.pgpass')) !== passfile) &&
    isOld(passwordIn(keywords, database));
  const keywordsOf = (conninfo: string): Keywords => resolveKeywords(conninfo, ['PGPASSWORD']);
  const { PGPASSWORD: ofServer, ...otherVariables } = serverEnvironment;
  const streamsWithOld = (target: Voter): boolean => {
    try {
      const written = withCredentialsOf(otherVariables, followConninfo(target, primaryConninfo, target, ''));
      return bypasses(keywordsOf(probeConninfo(written, home)), 'replication');
    } catch (error) {
      if (!(error instanceof ConninfoError)) throw error;
      // Only the server's libpq can use this conninfo, so its text must name the file.
      return (
        (keywordOf(primaryConninfo, 'user') ?? role) === role &&
        keywordOf(primaryConninfo, 'passfile') !== passfile
      );
    }
  };
  const found: readonly (PasswordOverride | false)[] = [
    bypasses(keywordsOf(ownConninfo)) && 'worker-conninfo',
    isOld(process.env['PGPASSWORD']) && 'worker-environment',
    // Another password there is that of another role.
    ofServer === old && 'server-environment',
    primaryConninfo !== '' && servers.some(streamsWithOld) && 'primary-conninfo',
    servers.some(({ conninfo }) => bypasses(keywordsOf(conninfo))) && 'registry',
  ];
  return found.filter((one) => one !== false);
}
