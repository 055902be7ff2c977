/** The password prompt. Like psql it reads from the terminal without echo, and from stdin if there is none. */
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

export async function promptForPassword(prompt: string): Promise<string> {
  const terminal = openTerminal();
  const output = terminal?.output ?? process.stderr;
  // Without an output, readline switches the terminal's echo off and shows nothing itself.
  const lines = createInterface({ input: terminal?.input ?? process.stdin, terminal: terminal !== null });
  output.write(prompt);
  const password = await new Promise<string>((resolve) => {
    lines.once('line', resolve);
    lines.once('close', () => resolve(''));
    lines.once('SIGINT', () => {
      // Switch the echo on again before the signal ends the process.
      terminal?.input.setRawMode(false);
      output.write('\n');
      process.kill(process.pid, 'SIGINT');
    });
  });
  lines.close();
  output.write('\n');
  terminal?.input.destroy();
  return password;
}
