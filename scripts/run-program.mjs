// Runs a program of this project on behalf of the script that prepared it. Forwards signals and the exit
// code.
import { spawn } from 'node:child_process';

/**
 * The IPC channel lets the program notice that this process has ended, for any reason. The demo uses that.
 */
export function runProgram(path, args) {
  const child = spawn(process.execPath, [path, ...args], { stdio: ['inherit', 'inherit', 'inherit', 'ipc'] });
  // Ctrl-C also reaches the child directly. This process waits for the child to exit.
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => child.kill(signal));
  child.on('exit', (code) => process.exit(code ?? 1));
  // npm can exit without signalling its children, so watch for a change of the parent process.
  const { ppid, env } = process;
  if (env.npm_lifecycle_event !== undefined)
    setInterval(() => {
      if (process.ppid !== ppid) child.kill('SIGTERM');
    }, 500);
}
