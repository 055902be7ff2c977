/** How many seeds the simulation runs. scripts/test.mjs sets PGKEEPER_TEST_PART to 'quick', 'usual' or ''. */
const part = process.env['PGKEEPER_TEST_PART'] ?? '';

/** True in `npm test -- --quick`: the simulation runs few seeds. */
export const quick = part === 'quick';

/** True with a pattern, and when a file is run directly: the simulation runs all seeds. */
export const everything = part !== 'usual' && !quick;
