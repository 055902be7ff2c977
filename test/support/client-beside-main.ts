/**
 * The client process of one host. It writes to the local server whenever that is writable, and prints one
 * line per acknowledged row, with times in ms on the machine's monotonic clock. It exits when its standard
 * input closes. Arguments: NAME HOST PORT NUMBER LANES.
 */
import { type Acknowledged, Writer } from '../../src/testbed/writer.js';

const [name = '', host = '', port = '', number = '', lanes = '', slowdown = ''] = process.argv.slice(2);
const printEveryMs = 20;
/** Longer than any fault, so that the client sees a late acknowledgement by a deposed master. */
const maxWaitMs = 120_000;

const toMachineClock = Number(process.hrtime.bigint()) / 1e6 - performance.now();
const writers = Array.from(
  { length: Number(lanes) },
  (_, lane) =>
    new Writer({
      servers: [{ name, host, port: Number(port) }],
      number: Number(number) + lane,
      pauseMs: 10 * Number(slowdown),
      pollMs: 20 * Number(slowdown),
      maxWaitMs,
    }),
);
const printed = writers.map(() => 0);

function printNewRows(): void {
  const news = writers.flatMap(({ acknowledged }, i) => {
    const fresh = acknowledged.slice(printed[i] ?? 0);
    printed[i] = acknowledged.length;
    return fresh;
  });
  const lines = news.map((row: Acknowledged) =>
    JSON.stringify({ ...row, sentAt: row.sentAt + toMachineClock, at: row.at + toMachineClock }),
  );
  if (lines.length > 0) process.stdout.write(`${lines.join('\n')}\n`);
}

setInterval(printNewRows, printEveryMs);
process.stdin.on('end', () => process.exit(0));
process.stdin.resume();
for (const writer of writers) writer.start();
