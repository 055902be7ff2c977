/** Reads the configurations in deploy/, which the tests run with only their addresses replaced. */
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';

export function shippedConfig(name: string): string {
  return readFileSync(new URL(`../../../deploy/${name}`, import.meta.url), 'utf8');
}

/** Why one of these programs cannot run; null = all can. Each must accept `-v`. */
export function whyMissing(...programs: readonly string[]): string | null {
  const missing = programs.find((name) => spawnSync(name, ['-v'], { stdio: 'ignore' }).error !== undefined);
  return missing === undefined ? null : `${missing} is not installed`;
}
