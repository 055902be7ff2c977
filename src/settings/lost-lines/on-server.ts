/** Reads the lost lines through a server, from any host. PostgreSQL reads its files afresh for that, without a reload. */

import type pg from 'pg';
import { fileSettingNameSql, mayReadFileSettingsSql } from '../../postgres/client/file-settings.js';
import { queryRows, readServerFile } from '../../postgres/registry/cluster-settings.js';
import { type FileEntry, lastValue } from '../../process/configuration-file.js';
import { loadsGate, preloadSetting } from '../../process/gate-library.js';
import { textOfBytes } from '../../process/raw-text.js';
import { parseBoolean } from '../../text/setting-values.js';
import { bytesSql } from '../server-source.js';
import { gateSetting } from '../sources.js';
import {
  type LineRecord,
  lossOf,
  nodeNameSetting,
  parseRecord,
  type RecordedLine,
  recordFileName,
  type ServerFiles,
} from './record.js';

export interface LostLines {
  readonly configFile: string;
  readonly recordFile: string;
  readonly lines: readonly RecordedLine[];
  readonly isReplaced: boolean;
  /** The block of `init` or `join` is gone with its marks. */
  readonly lacksBlock: boolean;
  /** The commit gate is on, and the next start would be without it. */
  readonly losesGate: boolean;
  /** The line that gives the next start its libraries. */
  readonly preloadLine: FileEntry | undefined;
}

interface Running {
  readonly configFile: string;
  readonly dataDirectory: string;
  readonly mayReadConfig: boolean;
  readonly isGateLoaded: boolean;
  /** The values in force that came from a file, and that only a restart changes. */
  readonly fromFiles: Readonly<Record<string, string>>;
  /** The settings whose line changes nothing, because the command line overrides it. */
  readonly onCommandLine: readonly string[];
}

export interface ServerLines {
  readonly running: Running;
  readonly files: ServerFiles;
  readonly record: LineRecord | null;
}

const mayReadSql = `select where ${mayReadFileSettingsSql} and pg_has_role('pg_read_all_settings', 'usage')
  and has_function_privilege('pg_read_binary_file(text, bigint, bigint, boolean)', 'execute')`;
const runningSql = `select current_setting('config_file') as "configFile", current_setting('data_directory') as "dataDirectory",
    pg_has_role('pg_read_server_files', 'usage')
      or starts_with(current_setting('config_file'), current_setting('data_directory') || '/') as "mayReadConfig",
    coalesce(current_setting('pg_keeper.gate_state', true), '') <> '' as "isGateLoaded",
    coalesce(json_object_agg(name, current_setting(name)) filter (where source = 'configuration file'
      and context = 'postmaster'), '{}') as "fromFiles",
    coalesce(array_agg(name) filter (where source = 'command line'), '{}') as "onCommandLine"
  from pg_settings`;
const entriesSql = `select ${bytesSql(`coalesce(${fileSettingNameSql}, '')`)} as name, ${bytesSql("coalesce(setting, '')")} as value,
    ${bytesSql("coalesce(sourcefile, '')")} as path, sourceline as line
  from pg_file_settings where name is not null or error like 'could not open%' order by seqno`;

type EntryRow = Readonly<Record<'name' | 'value' | 'path', Buffer>> & Pick<FileEntry, 'line'>;

/** Null if this role may not read them, or if the server cannot open a file. Each has a finding of its own. */
export async function readServerLines(client: pg.Client): Promise<ServerLines | null> {
  if ((await queryRows(client, mayReadSql)).length === 0) return null;
  const running = (await queryRows<Running>(client, runningSql))[0] as Running;
  const entries = (await queryRows<EntryRow>(client, entriesSql)).map(({ name, value, path, line }) => ({
    name: textOfBytes(name),
    value: textOfBytes(value),
    path: textOfBytes(path),
    line,
  }));
  if (entries.some(({ name }) => name === '')) return null;
  const { configFile, dataDirectory, mayReadConfig } = running;
  const text = mayReadConfig ? ((await readServerFile(client, configFile)) ?? '') : null;
  const record = parseRecord(await readServerFile(client, recordFileName));
  return { running, files: { dataDirectory, configFile, text, entries }, record };
}

/** Until a worker has written its record, the running server still knows the settings that need a restart. */
function recordOfRunning({ fromFiles }: Running, nodeName: string): LineRecord {
  const lines = Object.entries({ ...fromFiles, [nodeNameSetting]: nodeName });
  return {
    hadBlock: false,
    lines: lines.map(([name, value]) => ({ name, value, overrides: [], isFromSetup: false })),
  };
}

/** Null if nothing is lost, and the next start keeps the gate. */
export function lostLinesOf({ running, files, record }: ServerLines, nodeName: string): LostLines | null {
  const { configFile, dataDirectory, isGateLoaded, fromFiles, onCommandLine } = running;
  // A line that is overridden still shows that the gate was meant, after the restart that has unloaded it.
  const isMeant = files.entries.some(({ name, value }) => name === preloadSetting && loadsGate(value));
  const losesGate =
    (isGateLoaded || isMeant) &&
    !onCommandLine.includes(preloadSetting) &&
    !loadsGate(lastValue(files.entries, preloadSetting) ?? '') &&
    parseBoolean(lastValue(files.entries, gateSetting) ?? 'on') !== false;
  if (record === null && !losesGate) return null;
  const loss = lossOf(record ?? recordOfRunning(running, nodeName), files);
  const lines = loss.lines.filter(({ name }) => !onCommandLine.includes(name));
  // The list may have come from the file of `pgkeeper set`, which the replaced file does not include.
  if (losesGate && loss.isReplaced && !lines.some(({ name }) => name === preloadSetting))
    lines.push({
      name: preloadSetting,
      value: fromFiles[preloadSetting] ?? 'pg_keeper',
      overrides: [],
      isFromSetup: false,
    });
  if (lines.length === 0 && !losesGate) return null;
  const recordFile = `${dataDirectory}/${recordFileName}`;
  const { isReplaced } = loss;
  return {
    configFile,
    recordFile,
    lines,
    isReplaced,
    lacksBlock: isReplaced && record?.hadBlock === true,
    losesGate,
    preloadLine: files.entries.findLast(({ name }) => name === preloadSetting),
  };
}

export async function readLostLines(client: pg.Client, nodeName: string): Promise<LostLines | null> {
  const found = await readServerLines(client);
  return found && lostLinesOf(found, nodeName);
}
