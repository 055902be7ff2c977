/** What `pgkeeper check` prints: problems, warnings, advice, the details of --verbose, and a summary. Pure. */

import type { Finding } from '../cluster/diagnosis/finding.js';
import { survivedLoss } from '../cluster/diagnosis/subjects/zones.js';
import type { ClusterPoll } from '../cluster/polls/cluster-poll.js';
import { addressText, type ServerFacts } from '../cluster/polls/server-facts.js';
import { maskConninfo } from '../core/formats/conninfo.js';
import type { LoadedSettings } from '../settings/load.js';
import { maskConsoles } from '../settings/pgbouncer.js';
import { definitions, type SettingName } from '../settings/settings.js';
import { describeSource } from '../settings/sources.js';
import { counted } from '../terminal/output.js';
import { wrapped } from '../terminal/wrapped.js';
import { byCause, type Cause, mergeFindings } from './causes.js';

export interface Report {
  readonly settings: LoadedSettings;
  readonly servers: readonly ServerFacts[];
  readonly cluster: ClusterPoll | null;
  readonly findings: readonly Finding[];
}

/** Settings that may hold passwords. */
const masks: Partial<Record<SettingName, (text: string) => string>> = {
  conninfo: maskConninfo,
  pgbouncer: maskConsoles,
};

const notSet = 'not set';

export interface SettingRow {
  readonly name: string;
  readonly value: string | null;
  readonly source: string;
}

export function settingRows(settings: LoadedSettings): readonly SettingRow[] {
  return definitions.map(({ name }) => settingRow(settings, name));
}

function settingRow(settings: LoadedSettings, name: SettingName): SettingRow {
  const entry = settings.values.get(name);
  const text = name === 'conninfo' ? (entry?.text ?? settings.ownConninfo) : (entry?.text ?? null);
  const value = text === null ? null : (masks[name]?.(text) ?? text);
  return {
    name: `pg_keeper.${name}`,
    value,
    source: entry === undefined ? notSet : describeSource(entry.source),
  };
}

const labels = { problem: 'PROBLEM ', warning: 'WARNING ', advice: 'ADVICE  ', ok: 'ok      ' } as const;

type Section = keyof typeof labels;

/** In JSON, advice has the level ok, because scripts know only three levels. */
const sectionOf = ({ isAdvice, level }: Finding): Section => (isAdvice ? 'advice' : level);

export interface ReportStyle {
  /** Also list the passed checks and the settings. */
  readonly verbose?: boolean;
  /** The default is the terminal's width. */
  readonly width?: number;
}

export function reportLines(report: Report, { verbose = false, width }: ReportStyle = {}): readonly string[] {
  const at = (section: Section) => report.findings.filter((finding) => sectionOf(finding) === section);
  const formatLines = (section: Section) => byCause(at(section)).map((cause) => causeLines(cause, width));
  const forecasts = mergeFindings(at('ok').filter(({ code }) => code === survivedLoss.code));
  const details = verbose
    ? [formatLines('ok').flat(), settingLines(report.settings, width)]
    : [forecasts.flatMap((one) => causeLines([one], width))];
  const paragraphs = [
    ...formatLines('problem'),
    ...formatLines('warning'),
    ...formatLines('advice'),
    ...details,
  ];
  const passed = at('ok').length;
  const summary = [
    counted(formatLines('problem').length, 'problem'),
    counted(formatLines('warning').length, 'warning'),
    `${counted(passed, 'check')} passed${verbose || passed === 0 ? '' : ' (--verbose lists them)'}`,
  ];
  return [...paragraphs.flatMap((lines) => (lines.length === 0 ? [] : [...lines, ''])), summary.join(', ')];
}

function causeLines(cause: Cause, width?: number): readonly string[] {
  const [{ fix }] = cause;
  const section = sectionOf(cause[0]);
  const indent = ' '.repeat(labels[section].length);
  const facts = cause.map(({ nodes, text }, i) => {
    const subject = nodes.length === 0 ? '' : `${nodes.join(', ')}: `;
    return (i === 0 ? labels[section] : indent) + wrapped(subject + text, indent, width);
  });
  if (section === 'ok' || fix === null) return facts;
  // The lines after the first are commands or file contents. Wrapping would break them.
  const [advice = '', ...commands] = fix.split('\n');
  const fixIndent = `${indent}   `;
  return [
    ...facts,
    `${indent}-> ${wrapped(advice, fixIndent, width)}`,
    ...commands.map((command) => fixIndent + command),
  ];
}

/** One line for each setting that has a value, then the names of the others. */
function settingLines(settings: LoadedSettings, width?: number): readonly string[] {
  const rows = settingRows(settings);
  const isUnset = ({ value, source }: SettingRow) => source === notSet && (value ?? '') === '';
  const unset = rows.filter(isUnset).map(({ name }) => name);
  const lines = rows
    .filter((row) => !isUnset(row))
    .map(({ name, value, source }) => {
      // Only conninfo has a value without being set.
      const origin = source === notSet ? "this command's connection" : source;
      return `${name} = ${value || "''"} (${origin})`;
    });
  return [
    `Settings of this server (${addressText(settings.ownConninfo)}):`,
    ...[...lines, ...(unset.length === 0 ? [] : [`${notSet}: ${unset.join(', ')}`])].map(
      (line) => `  ${wrapped(line, '    ', width)}`,
    ),
  ];
}
