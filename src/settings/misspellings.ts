/**
 * Finds lines and environment variables that look like a setting of pgkeeper but have no effect. PostgreSQL
 * accepts any name with a dot, and the shell any variable, so nothing else would report them.
 */
import leven from 'leven';
import type { FileEntry } from '../process/configuration-file.js';
import { definitionOf, definitions, environmentName } from './settings.js';

export const inFile = (name: string): string => `pg_keeper.${name}`;

/** Lines with another prefix than `pg_keeper.`, such as pgkeeper.quorum or PGKEEPER_QUORUM. */
export function misspeltLines(lines: readonly FileEntry[]): readonly string[] {
  return lines.flatMap(({ name, path, line }) => {
    const bare = name.startsWith(inFile('')) ? null : withoutPrefix(name);
    return bare === null ? [] : [`${path} line ${line}: ${name} is ignored${suggestion(bare, inFile)}`];
  });
}

/** A hook passes these on, or `pgkeeper run` reads them. The last three belong to debugging and to the test suite. */
const otherVariables =
  /^PGKEEPER_(?:EVENT|NODE|(?:OLD|NEW)_MASTER|HOST|PORT|EPOCH|SENTENCE|SUBJECT|SOURCE|NAME|PEERS|PASSWORD_FILE|PASSFILE|NO_CREATE|CREATE_ON_REQUEST|FROM_BACKUP|TARGET_TIME|NETWORK|ACCESS|PROXIES|TLS_NAMES|SET|SETTINGS_FILE|HBA_FILE|INIT_SCRIPTS|STOP_TIMEOUT|ACCEPT_DATA_LOSS|SLOT_SHARE|PEER_CA_FILE|POOLS|POOL_PASSWORD_FILE|POOL_STARTED_FILE|REFUSED_OPTION|SUPERVISED|DEBUG|TEST_.*|FAULT.*)$/;

/** The kubelet sets these for each Service, whose name may begin with pgkeeper. So do Docker's links. */
function describesService(variable: string, value = ''): boolean {
  return (
    /_SERVICE_(?:HOST|PORT(?:_.+)?)$|_PORT_\d+_(?:TCP|UDP|SCTP)(?:_PROTO|_PORT|_ADDR)?$/.test(variable) ||
    (variable.endsWith('_PORT') && /^(?:tcp|udp|sctp):\/\//.test(value))
  );
}

export function misspeltVariables(env: NodeJS.ProcessEnv): readonly string[] {
  return Object.keys(env).flatMap((variable) => {
    const bare = withoutPrefix(variable.toLowerCase());
    if (bare === null || otherVariables.test(variable) || describesService(variable, env[variable]))
      return [];
    if (definitionOf(bare) !== undefined && variable === environmentName(bare)) return [];
    return [`the environment variable ${variable} is ignored${suggestion(bare, environmentName)}`];
  });
}

/** What follows the product's name, or a name within two typing errors of it. Null for any other name. */
function withoutPrefix(name: string): string | null {
  const [, prefix = '', bare = ''] = /^((?:pg[_.-])?[^_.]+)[_.](.+)$/.exec(name) ?? [];
  const errors = leven(prefix.replace(/[_.-]/, ''), 'pgkeeper');
  return errors === 0 || (errors <= 2 && definitionOf(bare) !== undefined) ? bare : null;
}

/** Ends a message with the nearest setting, spelt by `spell`, if one is near. */
export function suggestion(bare: string, spell: (name: string) => string): string {
  const [near] = definitions
    .map(({ name }) => ({ name, distance: leven(bare, name) }))
    .sort((a, b) => a.distance - b.distance);
  return near !== undefined && near.distance <= 3 ? `; do you mean ${spell(near.name)}?` : '';
}
