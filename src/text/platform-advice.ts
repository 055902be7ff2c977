/** Tells an operator how to start and stop a node's worker or server, and where their logs are. */
import { shellWord } from './shell-word.js';

/**
 * What runs a node: systemd, `pgkeeper run` (mostly in a container), or the operator. Workers do not report it,
 * so it is `unknown` for another node. process/platform.ts finds it for the local one.
 */
export type Platform = 'systemd' | 'run' | 'manual' | 'unknown';

const ofRun = (verb: string) => ({
  run: `${verb} pgkeeper run or its container`,
  container: `${verb} its container`,
});
const logOfRun = {
  run: 'the output of pgkeeper run or of its container',
  container: 'the log of its container',
};

/** `pgkeeper run` starts and stops the worker and the server together, and prints both logs. */
const ways = {
  'start-worker': { systemd: 'systemctl start pgkeeper', manual: 'pgkeeper worker', ...ofRun('start') },
  'stop-worker': { systemd: 'systemctl stop pgkeeper', manual: 'send it SIGTERM', ...ofRun('stop') },
  'restart-worker': {
    systemd: 'systemctl restart pgkeeper',
    manual: 'send it SIGTERM, then run pgkeeper worker',
    ...ofRun('restart'),
  },
  'enable-worker': {
    systemd: 'systemctl enable --now pgkeeper',
    manual: 'pgkeeper worker',
    ...ofRun('start'),
  },
  'disable-worker': {
    systemd: 'systemctl disable --now pgkeeper',
    manual: 'send it SIGTERM',
    ...ofRun('stop'),
  },
  'worker-log': { systemd: 'journalctl -u pgkeeper', manual: 'the output of pgkeeper worker', ...logOfRun },
  'start-server': { systemd: 'systemctl start postgresql', manual: 'pg_ctl start', ...ofRun('start') },
  'stop-server': { systemd: 'systemctl stop postgresql', manual: 'pg_ctl stop', ...ofRun('stop') },
  'restart-server': {
    systemd: 'systemctl restart postgresql',
    manual: 'pg_ctl restart',
    ...ofRun('restart'),
  },
  'server-log': {
    systemd: 'its log file or journalctl -u "postgresql*"',
    manual: 'its log file',
    ...logOfRun,
  },
};

/** A command or a short phrase. It fits into parentheses, or after a colon. A log fits after "see". */
export function howTo(task: keyof typeof ways, platform: Platform = 'unknown'): string {
  const way = ways[task];
  return platform === 'unknown' ? `${way.systemd}, or ${way.container}` : way[platform];
}

/** How a node whose data are damaged gets a fresh copy. */
export function howToReplaceData(node: string, dataDirectory: string, platform: Platform): string {
  const byHand = `, or with its worker stopped: pgkeeper rejoin -D ${shellWord(dataDirectory)} --copy`;
  return `run pgkeeper rebuild ${shellWord(node)}${platform === 'run' ? ', or start it with an empty volume' : byHand}`;
}
