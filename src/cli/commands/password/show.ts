/** `pgkeeper password show`: prints the password that `join` asks for. */

import { existsSync } from 'node:fs';
import { preparedFileOf } from '../../../process/password-change.js';
import { print, printJson, printStderr } from '../../../terminal/output.js';
import type { Local } from './role.js';

export function show({ role, passfile, password }: Local, isJson: boolean): void {
  if (isJson) printJson({ step: 'show', role, passfile, password });
  else print(password);
  if (existsSync(preparedFileOf(passfile)))
    printStderr(
      'warning: a change of the password is open, and this is the old one. After pgkeeper password apply, join needs the new one',
    );
}
