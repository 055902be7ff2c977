/** Removes a temporary folder that root may have given to another user. */
import { lstatSync, rmSync } from 'node:fs';
import { withRightsOf } from '../change-user.js';

/** That user could put a link in the place of a subfolder meanwhile, so the removal has that user's rights. */
export function removeScratch(folder: string): void {
  const entry = lstatSync(folder, { throwIfNoEntry: false });
  if (entry !== undefined) withRightsOf(entry, () => rmSync(folder, { recursive: true, force: true }));
}
