/** Controls a server through its files and processes alone, without the worker's settings. */
import { createServerControl, type ServerControl } from './server-control.js';

/** For callers that fence or kill a server. The operator's start_command and stop_command are not used. */
export function bareControl(dataDirectory: () => string): ServerControl {
  return createServerControl({
    dataDirectory,
    binDirectory: () => null,
    startCommand: () => '',
    stopCommand: () => '',
  });
}
