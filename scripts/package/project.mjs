// The facts about the project that all package formats state.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../setup.mjs';

export const manifest = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
export const { version } = manifest;
export const maintainer = process.env.PGKEEPER_MAINTAINER ?? 'pgkeeper contributors <pgkeeper@example.org>';
export const summary = 'automatic failover for PostgreSQL streaming replication';
export const description = ({ isBundled }) => [
  'A worker beside each PostgreSQL server promotes a standby when the master',
  'fails, and brings the old master back as a standby. The votes are advisory',
  'locks on the servers themselves, so no other service is needed.',
  isBundled
    ? 'This package includes its own Node.js runtime.'
    : "This package runs on the distribution's Node.js.",
];

// The module is read as text, because a fresh clone has no compiler yet.
const versionModule = readFileSync(join(root, 'src/core/formats/postgres-versions.ts'), 'utf8');
const constant = (name) => Number(new RegExp(`^export const ${name} = (\\d+);$`, 'm').exec(versionModule)[1]);
export const [oldestMajor, newestMajor] = ['oldestMajor', 'newestMajor'].map(constant);
/** The major versions of PostgreSQL that pgkeeper supports, newest first. */
export const postgresMajors = Array.from(
  { length: newestMajor - oldestMajor + 1 },
  (_, i) => newestMajor - i,
);

/** The text of a file in scripts/package. */
export function template(name) {
  return readFileSync(join(root, 'scripts', 'package', name), 'utf8');
}
