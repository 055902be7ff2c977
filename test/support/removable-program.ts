/** A copy of the built program that a test can delete while workers run, as an uninstall would. */
import { cpSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

/** The repository root, relative to build/test/support. */
const root = fileURLToPath(new URL('../../..', import.meta.url));

export class RemovableProgram {
  readonly #folder = mkdtempSync(join(tmpdir(), 'pgkeeper-program-'));

  constructor() {
    cpSync(join(root, 'package.json'), join(this.#folder, 'package.json'));
    symlinkSync(join(root, 'node_modules'), join(this.#folder, 'node_modules'));
    this.bring();
  }

  get path(): string {
    return join(this.#folder, 'dist', 'pgkeeper.js');
  }

  bring(): void {
    cpSync(join(root, 'dist'), join(this.#folder, 'dist'), { recursive: true });
  }

  remove(): void {
    rmSync(join(this.#folder, 'dist'), { recursive: true, force: true });
  }

  end(): void {
    rmSync(this.#folder, { recursive: true, force: true });
  }
}
