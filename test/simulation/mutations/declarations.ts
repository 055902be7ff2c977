/**
 * The top-level declarations of a mutated core. The core is bundled once. A mutation then compiles only its own
 * files, and replaces the declarations that it has changed.
 */
import { readFileSync } from 'node:fs';
import { build } from 'esbuild';
import { bundleOf, mutatedFiles, type Replacement } from './mutated-core.js';

export interface Declaration {
  readonly name: string;
  readonly kind: 'function' | 'class' | 'value';
  readonly assignment: string;
}

/** Splits a bundle at its top-level declarations, which esbuild does not indent. Functions come first. */
export function declarationsOf(bundle: string): readonly Declaration[] {
  const functions: Declaration[] = [];
  const variables: Declaration[] = [];
  for (const text of bundle.split(/^(?=(?:var|(?:async )?function\*?) )/m).slice(1)) {
    const [, name = ''] = /(?:var|function\*?) ([\w$]+)/.exec(text) ?? [];
    // A class with a base class or a static member reads other values when it is defined.
    const isPlainClass = text.startsWith(`var ${name} = class {`) && !/^ {2}static /m.test(text);
    if (text.startsWith('var '))
      variables.push({ name, kind: isPlainClass ? 'class' : 'value', assignment: text.slice('var '.length) });
    else functions.push({ name, kind: 'function', assignment: `${name} = (${text})` });
  }
  return [...functions, ...variables];
}

interface Module {
  readonly imports: string;
  readonly declarations: readonly Declaration[];
}

/** Compiles one file to the form that it has in a bundle. */
async function compileModule(contents: string): Promise<Module> {
  const { outputFiles } = await build({
    stdin: { contents },
    bundle: true,
    external: ['*'],
    write: false,
    format: 'esm',
    treeShaking: false,
    logLevel: 'silent',
  });
  const text = outputFiles[0]?.text ?? '';
  return {
    imports: text.match(/^import [^;]*;/gm)?.join('\n') ?? '',
    declarations: declarationsOf(text.replace(/^(import|export) [^;]*;/gm, '')),
  };
}

const namesOf = (declarations: readonly Declaration[]) => declarations.map(({ name }) => name);
const wordsOf = (text: string): readonly string[] => text.match(/[\w$]+/g) ?? [];

/** The names of a module that may differ in the bundle. esbuild resolves aliases, and numbers names that collide. */
function renamedIn({ imports, declarations }: Module, bundled: readonly string[]): readonly string[] {
  const imported = wordsOf(imports.replace(/^import |from "[^"]*"/gm, ''));
  const aliases = imported.filter((_, i) => imported[i - 1] === 'as');
  const numbered = bundled.flatMap((name) => /^(.*\D)\d+$/.exec(name)?.slice() ?? []);
  return [...imported, ...namesOf(declarations)].filter(
    (name) => aliases.includes(name) || numbered.includes(name) || !bundled.includes(name),
  );
}

/** The declarations of a file that differ in its mutated text. Null if they would not fit into the bundle. */
async function changedDeclarations(
  path: string,
  mutated: string,
  bundled: readonly string[],
): Promise<readonly Declaration[] | null> {
  const [before, after] = await Promise.all([
    compileModule(readFileSync(path, 'utf8')),
    compileModule(mutated),
  ]);
  const outline = ({ imports, declarations }: Module) => `${imports} ${namesOf(declarations)}`;
  if (outline(before) !== outline(after)) return null;
  const changed = after.declarations.filter(
    ({ assignment }, i) => assignment !== before.declarations[i]?.assignment,
  );
  const renamed = renamedIn(after, bundled);
  const usesRenamed = changed.some(({ assignment }) =>
    wordsOf(assignment).some((word) => renamed.includes(word)),
  );
  return usesRenamed ? null : changed;
}

let original: readonly Declaration[] | undefined;

export async function mutatedDeclarations(
  replacements: readonly Replacement[],
): Promise<readonly Declaration[]> {
  original ??= declarationsOf(await bundleOf([]));
  const byName = new Map(original.map((one) => [one.name, one]));
  for (const [path, mutated] of mutatedFiles(replacements)) {
    const changed = await changedDeclarations(path, mutated, namesOf(original));
    if (changed === null) return declarationsOf(await bundleOf(replacements));
    for (const one of changed) byName.set(one.name, one);
  }
  return [...byName.values()];
}
