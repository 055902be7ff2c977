// The child process of `roundAside` in rounds.mjs. It runs one round at the lowest CPU priority.
import { spawnSync } from 'node:child_process';
import { constants, setPriority } from 'node:os';
import { round, tally } from './rounds.mjs';

setPriority(constants.priority.PRIORITY_LOW);
// On Linux, yield at once to any process that wakes up, not at the end of the time slice.
spawnSync('chrt', ['--idle', '--pid', '0', String(process.pid)]);
await round(...JSON.parse(process.argv[2]));
process.send(tally(), () => process.disconnect());
