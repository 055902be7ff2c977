/** The prompt of -W. Like psql it reads from the terminal without echo, and from stdin if there is none. */
import { openSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { ReadStream, WriteStream } from 'node:tty';

function openTerminal(): { readonly input: ReadStream; readonly output: WriteStream } | null {
  try {
    return {
      input: new ReadStream(openSync('/dev/tty', 'r')),
      output: new WriteStream(openSync('/dev/tty', 'w')),
    };
  } catch {
    return null;
  }
}

export async function promptForPassword(): Promise<string> {
  const terminal = openTerminal();
  const output = terminal?.output ?? process.stderr;
  // Without an output, readline switches the terminal's echo off and shows nothing itself.
  const lines = createInterface({ input: terminal?.input ?? process.stdin, terminal: terminal !== null });
  output.write('Password: ');
  const password = await new Promise<string>((resolve) => {
    lines.once('line', resolve);
    lines.once('close', () => resolve(''));
    lines.once('SIGINT', () => process.kill(process.pid, 'SIGINT'));
  });
  lines.close();
  output.write('\n');
  terminal?.input.destroy();
  return password;
}
