// Splits an extension script into statements, and finds the object that each one creates. It understands only
// the SQL that extension/sql uses.

/** Splits a script into statements. Drops psql commands and the comments before a statement. */
export function statementsOf(script) {
  const statements = [];
  const text = script.replaceAll(/^\\.*$/gm, '');
  let from = 0;
  let at = 0;
  while (at < text.length) {
    const rest = text.slice(at);
    const token = /^(--[^\n]*\n?|'(?:[^']|'')*'|(\$\w*\$)[\s\S]*?\2|[^;'$-]+|[\s\S])/.exec(rest)[0];
    if (token === ';') {
      statements.push(text.slice(from, at + 1));
      from = at + 1;
    }
    at += token.length;
  }
  if (withoutComments(text.slice(from)) !== '')
    throw new Error(`statement without a closing semicolon: ${text.slice(from, from + 80)}`);
  return statements.map(withoutComments);
}

/** Removes the comments before a statement, and keeps those inside it. */
function withoutComments(statement) {
  return statement.replace(/^(\s+|--[^\n]*(\n|$))+/, '');
}

/** A function's name and input types. Assumes that every parameter has a name. */
function signatureOf(name, parameters) {
  const types = parameters
    .split(',')
    .map((one) => one.trim().replace(/ default .*$/, ''))
    .filter((one) => one !== '' && !one.startsWith('out '))
    .map((one) => one.replace(/^\S+ /, ''));
  return `${name}(${types.join(', ')})`;
}

const kinds = [
  [/^create schema (\w+);/, 'schema'],
  [/^create table (pgkeeper\.\w+) /, 'table'],
  [/^create (?:unique )?index (\w+) on (pgkeeper\.\w+)/, 'index'],
  [/^insert into (pgkeeper\.\w+)/, 'row'],
  [/^create view (pgkeeper\.\w+) as/, 'view'],
  [/^create trigger (\w+) [\s\S]*? on (pgkeeper\.\w+)/, 'trigger'],
  [/^comment on ((?:\w+) [\s\S]+?)\s+is\s/, 'comment'],
  [/^grant [\s\S]+/, 'grant'],
  [/^revoke [\s\S]+/, 'right'],
  [/^alter table (pgkeeper\.\w+) enable always trigger /, 'firing'],
  [/^alter table (pgkeeper\.\w+) alter \w+ set statistics /, 'statistics'],
  [/^set local (\w+) /, 'setting'],
  [/^do (\$\w+\$)/, 'closing'],
  [/^create event trigger (\w+) /, 'event trigger'],
  [/^select pg_catalog\.pg_extension_config_dump\('([^']+)'/, 'dumped'],
];

/**
 * Returns {kind, name, table, text}. A function also has `shape`, the part that CREATE OR REPLACE cannot
 * change.
 */
function objectOf(text) {
  const made = /^create function (pgkeeper\.\w+)\(([\s\S]*?)\)\s([\s\S]*?)\s*language /.exec(text);
  if (made !== null) {
    const [, name, parameters, returns] = made;
    const shape = `${parameters.replaceAll(/ default [^,]+/g, '')} ${returns}`.replaceAll(/\s+/g, ' ');
    return { kind: 'function', name: signatureOf(name, parameters), table: null, shape, text };
  }
  for (const [pattern, kind] of kinds) {
    const found = pattern.exec(text);
    if (found === null) continue;
    const [, name = text, table = null] = found;
    return { kind, name: table === null ? name : `${name} on ${table}`, table, text };
  }
  throw new Error(`unsupported statement; add its kind to scripts/sql-objects.mjs: ${text.slice(0, 100)}`);
}

/** The objects of a script in the order of their creation, keyed by kind and name. */
export function objectsOf(script) {
  const objects = new Map();
  for (const text of statementsOf(script)) {
    const object = objectOf(text);
    const key = `${object.kind} ${object.name}`;
    if (objects.has(key)) throw new Error(`the script creates this object twice: ${key}`);
    objects.set(key, object);
  }
  return objects;
}
