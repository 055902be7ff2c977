/**
 * One loaded core for a series of mutations. A new copy for each would spend most of its short life in V8's
 * interpreter. Here, the functions that a mutation does not change keep their optimized code.
 */
import { runInThisContext } from 'node:vm';
import type { WorkerClass } from '../model/host.js';
import { type Declaration, mutatedDeclarations } from './declarations.js';
import type { Replacement } from './mutated-core.js';

/** The top-level variables of a bundle. */
class Scope {
  readonly #evaluate: (source: string) => unknown;
  readonly #loaded = new Map<string, { readonly assignment: string; readonly assign: () => void }>();

  constructor(names: string) {
    const source = `(() => { 'use strict'; var ${names}; return ($source) => eval($source); })()`;
    this.#evaluate = runInThisContext(source, { filename: 'reused-core.js' });
  }

  /** Replaces the code that differs. Computes every value again, so that no table or cache outlives a mutation. */
  load(declarations: readonly Declaration[]): WorkerClass {
    for (const { name, kind, assignment } of declarations) {
      const loaded = this.#loaded.get(name);
      if (loaded?.assignment !== assignment) {
        const assign = this.#evaluate(`() => { ${assignment} }`) as () => void;
        assign();
        this.#loaded.set(name, { assignment, assign });
      } else if (kind === 'value') loaded.assign();
    }
    return this.#evaluate('Worker') as WorkerClass;
  }
}

/** By the names that they declare. A mutation that adds or removes a declaration gets another scope. */
const scopes = new Map<string, Scope>();

/** Like `mutatedCore`, but the class is valid only until the next call. */
export async function reusedCore(replacements: readonly Replacement[]): Promise<WorkerClass> {
  const declarations = await mutatedDeclarations(replacements);
  const names = declarations
    .map(({ name }) => name)
    .sort()
    .join();
  const scope = scopes.get(names) ?? new Scope(names);
  scopes.set(names, scope);
  return scope.load(declarations);
}
