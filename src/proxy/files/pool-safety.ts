/** Lets no setting of the operator undo what keeps a pool's clients apart. Pure. */
import { namesIn, trackedSetting } from '../../postgres/upkeep/pool-module.js';
import { wrongUsage } from '../../terminal/exit-codes.js';
import { trackedParameters } from './pool-session.js';

/** The module resets what a client has left behind. A reset by PgBouncer would only cost time. */
const resetSettings = ['server_reset_query', 'server_reset_query_always'];
const trackedByPgBouncer =
  /^(client_encoding|datestyle|timezone|standard_conforming_strings|application_name)$/;

function addedNames(list: string): readonly string[] {
  const known = namesIn(trackedParameters());
  const names = namesIn(list).filter((name) => !known.includes(name) && !trackedByPgBouncer.test(name));
  const bad = names.find((name) => !/^(?!pg_keeper\.|pgk\.)[a-z_]\w*(\.[a-z_]\w*)*$/.test(name));
  if (bad !== undefined)
    throw wrongUsage(`${trackedSetting}: ${bad} is no setting that a client could give at login`, [
      `Give names with commas between them, such as ${trackedSetting}=app.tenant,app.user`,
    ]);
  return names;
}

export interface SafeSettings {
  /** The value of track_extra_parameters, with the operator's names. */
  readonly tracked: string;
  /** The operator's lines for pgbouncer.ini. Those that must not reach PgBouncer are comments. */
  readonly lines: readonly string[];
}

/** `given` is the result of `settingLines`. */
export function safeSettings(given: readonly string[]): SafeSettings {
  const added: string[] = [];
  const lines = given.map((line) => {
    const [, name = '', value = ''] = /^(\w+) = (.*)/.exec(line) ?? [];
    if (name === 'max_prepared_statements' && !(Number(value) >= 1))
      throw wrongUsage(`with ${name}=${value}, one client could run another client's prepared statement`, [
        `Give a number above 0. To remove a value that proxy-config has saved, add --unset ${name}.`,
      ]);
    if (resetSettings.includes(name)) return `; Not needed, because the server keeps clients apart: ${line}`;
    if (name !== trackedSetting) return line;
    added.push(...addedNames(value));
    return `; Added to the list above: ${line}`;
  });
  return { tracked: trackedParameters(added), lines };
}
