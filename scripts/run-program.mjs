// Runs a program of this project in the place of the script that prepared it: signals and the exit code go through.
import { spawn } from 'node:child_process';

/** By the channel a program can notice the end of this process, however it comes; the demo does. */
export function runProgram(path, args) {
  const child = spawn(process.execPath, [path, ...args], { stdio: ['inherit', 'inherit', 'inherit', 'ipc'] });
  // Ctrl-C reaches the child by itself; this process waits for its end.
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => child.kill(signal));
  child.on('exit', (code) => process.exit(code ?? 1));
  // npm ends without telling what it has started.
  const { ppid, env } = process;
  if (env.npm_lifecycle_event !== undefined)
    setInterval(() => {
      if (process.ppid !== ppid) child.kill('SIGTERM');
    }, 500);
}
