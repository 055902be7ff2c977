// The process of `roundAside` (rounds.mjs): one round, on what other processes leave of the processors.
import { spawnSync } from 'node:child_process';
import { constants, setPriority } from 'node:os';
import { round, tally } from './rounds.mjs';

setPriority(constants.priority.PRIORITY_LOW);
// Linux: gives way at once to whoever wakes up, not at the end of its slice.
spawnSync('chrt', ['--idle', '--pid', '0', String(process.pid)]);
await round(...JSON.parse(process.argv[2]));
process.send(tally(), () => process.disconnect());
