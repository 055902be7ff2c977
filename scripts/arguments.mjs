// Parses the options of `npm test` and of `npm run soak`, `bench` and `faults`. --help prints the usage.
// Wrong usage exits with 2, as pgkeeper itself does.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';

/** Prints the error and the usage, and exits with 2. */
export function wrongUsage(message, usage) {
  console.error(`${message}\n\n${usage}`);
  process.exit(2);
}

/**
 * Like util.parseArgs. `numbers` lists the options that take a number, and `positionals` is the maximum
 * number of positional arguments. --bin must name a folder with PostgreSQL's programs.
 */
export function readArguments({
  usage,
  options,
  numbers = [],
  positionals = 0,
  args = process.argv.slice(2),
}) {
  const parsed = parseOrExit(usage, { options: { ...options, help: { type: 'boolean' } }, args });
  if (parsed.values.help === true) {
    console.log(usage);
    process.exit(0);
  }
  const [surplus] = parsed.positionals.slice(positionals);
  if (surplus !== undefined) wrongUsage(`"${surplus}" is not understood`, usage);
  for (const name of numbers) {
    const text = parsed.values[name];
    if (text !== undefined && !/^\d+(\.\d+)?$/.test(text))
      wrongUsage(`--${name} takes a number, not "${text}"`, usage);
  }
  const { bin } = parsed.values;
  if (bin !== undefined && !existsSync(join(bin, 'initdb')))
    wrongUsage(`--bin: ${bin} holds no initdb`, usage);
  return parsed;
}

function parseOrExit(usage, config) {
  try {
    return parseArgs({ ...config, allowPositionals: true });
  } catch (error) {
    if (!String(error.code).startsWith('ERR_PARSE_ARGS_')) throw error;
    // Keep only the first sentence. The rest is about file names that begin with a dash.
    return wrongUsage(error.message.split('. ')[0], usage);
  }
}
