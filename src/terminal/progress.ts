/** One line on a terminal that says what a slow command is doing. A pipe or a file gets nothing. */

const quietMs = 1000;
const redrawMs = 200;

export type Show = (text: string) => void;

/** `work` reports its steps with `show`. The line is gone when it has ended. */
export async function withProgress<T>(work: (show: Show) => Promise<T>): Promise<T> {
  const begun = performance.now();
  let [text, isDrawn] = ['', false];
  const draw = (): void => {
    const ms = performance.now() - begun;
    if (ms < quietMs || text === '' || process.stderr.isTTY !== true) return;
    process.stderr.write(`\r\u001b[K${text}, ${Math.floor(ms / 1000)} s\r`);
    isDrawn = true;
  };
  const timer = setInterval(draw, redrawMs);
  try {
    return await work((next) => {
      text = next;
    });
  } finally {
    clearInterval(timer);
    if (isDrawn) process.stderr.write('\u001b[K');
  }
}
