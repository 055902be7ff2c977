/** The parts of the worker's process that outlast a stop of the cluster: its log, systemd and the server's control. */
import type { Note } from '../core/model/reasons.js';
import { ignoreOutputErrors, lineStyleOf } from '../log-lines.js';
import { createLogger, type Logger } from '../logging.js';
import { logWriter } from '../process/disk/log-relay.js';
import { createServerControl, type ServerControl } from '../process/server-control.js';
import { ServerUnit } from '../process/systemd/server-unit.js';
import { ServiceManager } from '../process/systemd/service-manager.js';
import type { Settings } from '../settings/settings.js';
import { exitCodes } from '../terminal/exit-codes.js';

export const stopSignals = ['SIGTERM', 'SIGINT'] as const;

export interface Host {
  readonly logger: Logger;
  readonly service: ServiceManager;
  readonly unit: ServerUnit;
  readonly control: ServerControl;
}

export function hostOf(settings: () => Settings, onNote: (note: Note) => void): Host {
  const { logLevel, nodeName } = settings();
  const dataDirectory = (): string => settings().dataDirectory ?? '';
  const logger = createLogger(
    logLevel,
    nodeName,
    () => lineStyleOf(settings().logFormat),
    logWriter(dataDirectory()),
  );
  const unit = new ServerUnit({
    dataDirectory,
    obeysStop: true,
    hasStopCommand: () => settings().stopCommand !== '',
  });
  const control = createServerControl({
    dataDirectory,
    unit,
    binDirectory: () => settings().binDirectory,
    startCommand: () => settings().startCommand,
    stopCommand: () => settings().stopCommand,
    callersCommands: () => settings().callersCommands,
    cloneCommand: () => ({ text: settings().cloneCommand, nodeName }),
    lostWalLimitBytes: () => settings().lostWalLimitBytes,
    onNote,
  });
  ignoreOutputErrors();
  const crash = (error: unknown): void => {
    const stack = error instanceof Error ? error.stack : String(error);
    logger.fatal({ error: stack }, 'worker crashes: an invariant is broken');
    process.exit(exitCodes.failed);
  };
  process.on('uncaughtException', crash);
  process.on('unhandledRejection', crash);
  return {
    logger,
    unit,
    control,
    service: new ServiceManager(process.env, (message) => logger.warn(message)),
  };
}
