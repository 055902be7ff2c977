/** How deep the tests go. scripts/test.mjs sets PGKEEPER_TEST_PART to 'quick', 'usual' or ''. */
const part = process.env['PGKEEPER_TEST_PART'] ?? '';

/** True in `npm test -- --quick`: the simulation runs few seeds. */
export const quick = part === 'quick';

/** True with --all, --bin or a pattern, and when a file is run directly: the longest steps run too. */
export const everything = part !== 'usual' && !quick;
