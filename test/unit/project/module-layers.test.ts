/** Enforces the layers of the C module. The head comment of pg_keeper.c orders the headers, and each header its files. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { test } from 'node:test';

const folder = new URL('../../../../extension/src/', import.meta.url);
const read = (name: string) => readFileSync(new URL(name, folder), 'utf8');
const findAll = (text: string, pattern: RegExp) => [...text.matchAll(pattern)].map(([, found = '']) => found);
const commentsAndLiterals = /\/\*.*?\*\/|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'/gs;
const codeOf = (name: string) => read(name).replace(commentsAndLiterals, '');

const top = 'pg_keeper.c';
const headers = ['versions.h', ...findAll(read(top), /^ \*\t(\w+\.h)\t/gm)];

/** The files below the top one, from the lowest up, each with the symbols that its header declares for it. */
const files = headers.flatMap((header) =>
  read(header)
    .split(/^\/\* (?=\w+\.c \*\/$)/m)
    .slice(1)
    .map((section) => ({
      header,
      name: section.slice(0, section.indexOf(' ')),
      symbols: findAll(section, /^extern [^(;]*?(\w+)[(;]/gm),
    })),
);

test('every file of the module has one place in the layers', () => {
  assert.deepEqual(
    [top, ...headers, ...files.map(({ name }) => name)].sort(),
    readdirSync(folder)
      .filter((name) => /\.[ch]$/.test(name))
      .sort(),
  );
});

// The compiler refuses a global function without a declaration, so the headers have all that files share.
test('a symbol is declared in the section of the file that defines it', () => {
  for (const { name, symbols } of files) {
    const code = codeOf(name);
    const defined = [
      ...findAll(code, /^(?!static)\w.*\n(\w+)\(/gm),
      ...findAll(code, /^(?!static|extern|typedef)\w[\w \t]*[ \t*](\w+)(?: = .*)?;$/gm),
    ];
    const calledByServer = findAll(code, /^extern PGDLLEXPORT \w+ (\w+)/gm);
    assert.deepEqual(new Set(defined), new Set([...symbols, ...calledByServer]), name);
    assert.doesNotMatch(
      code,
      /^\s*extern (?!PGDLL(EX|IM)PORT)/m,
      `${name} declares a symbol outside a header`,
    );
  }
});

test('a file uses no symbol of a file above it', () => {
  const upward = files.flatMap(({ name }, place) => {
    const words = new Set(codeOf(name).match(/\w+/g));
    return files
      .slice(place + 1)
      .flatMap((above) =>
        above.symbols.filter((one) => words.has(one)).map((one) => `${name} uses ${one} of ${above.name}`),
      );
  });
  assert.deepEqual(upward, []);
});

test('a file includes no header of a higher layer', () => {
  for (const { name, header } of [...files, ...headers.map((one) => ({ name: one, header: one }))])
    for (const included of findAll(read(name), /^#include "(.*)"/gm))
      assert.ok(headers.indexOf(included) <= headers.indexOf(header), `${name} includes ${included}`);
});
