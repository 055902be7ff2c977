/**
 * Reads the services of this host from their files, with their drop-ins. systemctl cannot do this job: it lists
 * only loaded instances of a template, and without D-Bus it answers only root.
 */
import { existsSync } from 'node:fs';
import { basename, join } from 'node:path';
import { listNames, listPaths, realOf } from '../files/lookup.js';
import { readFileOrEmpty } from '../read-file-or-empty.js';
import { unitFolder } from './installed-units.js';

/** A file hides those of the same name in later folders. */
export const unitSearchPath: readonly string[] = [
  unitFolder,
  '/run/systemd/system',
  '/usr/local/lib/systemd/system',
  '/usr/lib/systemd/system',
  '/lib/systemd/system',
];

export interface UnitDefinition {
  readonly name: string;
  /** The values of a setting, since its last empty assignment. */
  readonly values: (setting: string) => readonly string[];
}

export function enablingLinks(folders: readonly string[]): readonly string[] {
  return folders
    .flatMap(listPaths)
    .filter((path) => /\.(wants|requires)$/.test(path))
    .flatMap(listPaths);
}

export const enabledUnits = (folders: readonly string[]): readonly string[] =>
  enablingLinks(folders).map((link) => basename(link));

/** An instance of a template is known by its link or by its drop-ins. */
export function serviceNames(folders: readonly string[]): readonly string[] {
  const names = [...folders.flatMap(listNames).map((name) => basename(name, '.d')), ...enabledUnits(folders)];
  return [...new Set(names)].filter((name) => /[^@]\.service$/.test(name));
}

/** Null for a unit that is missing or masked, and for an alias. */
export function readUnit(name: string, folders: readonly string[]): UnitDefinition | null {
  const names = [...new Set([name, name.replace(/@.*(?=\.service$)/, '@')])];
  const places = names.flatMap((one) => folders.map((folder) => join(folder, one)));
  const file = places.find(existsSync);
  if (file === undefined || !names.includes(basename(realOf(file)))) return null;
  const dropIns = places.flatMap((place) => listPaths(`${place}.d`)).filter((path) => path.endsWith('.conf'));
  const inOrder = [...new Set(dropIns.map((path) => basename(path)))]
    .sort()
    .flatMap((one) => dropIns.find((path) => basename(path) === one) ?? []);
  const assignments = [file, ...inOrder].flatMap(assignmentsIn);
  const values = (setting: string): readonly string[] => {
    const all = assignments.filter(([key]) => key === setting).map(([, value]) => value);
    return all.slice(all.lastIndexOf('') + 1).map((value) => withSpecifiers(value, name));
  };
  return { name, values };
}

function assignmentsIn(path: string): readonly (readonly [string, string])[] {
  const text = readFileOrEmpty(path)
    .replace(/^[ \t]*[#;].*\n?/gm, '')
    .replaceAll('\\\n', ' ');
  return [...text.matchAll(/^[ \t]*(\w+)[ \t]*=(.*)$/gm)].map(([, key = '', value = '']) => [
    key,
    value.trim(),
  ]);
}

function withSpecifiers(value: string, unit: string): string {
  const stem = basename(unit, '.service');
  const [prefix = '', instance = ''] = stem.split('@');
  const path = instance.replaceAll('-', '/').replaceAll('\\x2d', '-');
  const known: Readonly<Record<string, string>> = {
    '%%': '%',
    '%i': instance,
    '%I': path,
    '%f': `/${path}`,
    '%n': unit,
    '%N': stem,
    '%p': prefix,
    '%S': '/var/lib',
  };
  return value.replace(/%./g, (specifier) => known[specifier] ?? specifier);
}

/** Splits at blanks, and removes the quotes. */
export function splitWords(line: string): readonly string[] {
  const words = line.match(/(?:"(?:\\.|[^"\\])*"|'[^']*'|\\.|[^\s"'\\])+/g) ?? [];
  return words.map((word) => word.replace(/"((?:\\.|[^"\\])*)"|'([^']*)'/g, '$1$2').replace(/\\(.)/g, '$1'));
}

/** EnvironmentFile overrides Environment, in whichever order they stand. */
export function environmentOf({ values }: UnitDefinition): ReadonlyMap<string, string> {
  const environment = new Map<string, string>();
  for (const word of values('Environment').flatMap(splitWords)) {
    const [key = '', ...rest] = word.split('=');
    environment.set(key, rest.join('='));
  }
  for (const path of values('EnvironmentFile'))
    for (const [key, value] of assignmentsIn(path.replace(/^-/, '')))
      environment.set(key, splitWords(value).join(' '));
  return environment;
}

/** The words of each command of a setting such as ExecStart, with the variables filled in. */
export function commandsOf(unit: UnitDefinition, setting: string): readonly (readonly string[])[] {
  const environment = environmentOf(unit);
  const expand = (word: string): readonly string[] => {
    const text = word.replace(/\$(?:\$|\{\w+\}|\w+)/g, (variable) =>
      variable === '$$' ? '$' : (environment.get(variable.replace(/\W/g, '')) ?? ''),
    );
    return /^\$\w+$/.test(word) ? splitWords(text) : [text];
  };
  return unit.values(setting).map((line) => splitWords(line.replace(/^[-@:+!]+/, '')).flatMap(expand));
}
