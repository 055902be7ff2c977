/** Runs the first-start scripts in one shell, deploy/container/first-start.bash. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { replaceFile } from '../process/files/durable.js';
import { readFileOrEmpty } from '../process/read-file-or-empty.js';
import { type CommandOptions, describeFailure, runProgram } from '../process/run-command.js';
import { shippedFile } from '../terminal/version.js';

/** `scratch` is a folder that the server's user can write to. */
export async function runScripts(
  place: string,
  scratch: string,
  options: Pick<CommandOptions, 'asOwnerOf' | 'environment' | 'signal'>,
): Promise<void> {
  // The server's user may have no access to the program's folder.
  const shell = join(scratch, 'first-start');
  replaceFile(shell, readFileSync(shippedFile('deploy/container/first-start.bash')));
  const progress = join(scratch, 'begun-scripts');
  const onOutput = (text: string): boolean => process.stdout.write(text);
  // A sourced script may end the shell with `exit 0`. The remaining ones then get a new shell.
  for (let done = 0; ; ) {
    const args = [shell, place, String(done), progress];
    const result = await runProgram('bash', args, { ...options, timeoutMs: null, onOutput });
    const begun = readFileOrEmpty(progress).split('\n').slice(0, -1);
    const subject = begun.length === 0 ? `scripts in ${place}` : `script ${begun.at(-1)}`;
    const hint = result.output.includes('role "postgres" already exists')
      ? '; that role always exists here, so use ALTER ROLE'
      : '';
    if (!result.ok) throw new Error(describeFailure(`the first-start ${subject}`, result, null) + hint);
    if (begun.length === done) return;
    done = begun.length;
  }
}
