/** The words for a major version of PostgreSQL that this release does not know. */
import { isKnownMajor, newestMajor, oldestMajor } from '../core/formats/postgres-versions.js';

export interface UnknownVersion {
  /** Continues "n1 runs" or "the folder holds". */
  readonly text: string;
  readonly advice: string;
}

/** `version` is a major version, or a whole one such as 17.5. Null if it is known. */
export function unknownVersion(version: string | number): UnknownVersion | null {
  const major = Number.parseInt(String(version), 10);
  if (isKnownMajor(major)) return null;
  return {
    text: `PostgreSQL ${version}, but this pgkeeper supports only ${oldestMajor} to ${newestMajor}`,
    advice:
      major > newestMajor
        ? `use a supported version, or install a release of pgkeeper that supports ${major}`
        : 'use a supported version; pg_upgrade converts existing data',
  };
}

/** The same as one message. `subject` ends with its verb. */
export function unknownVersionText(subject: string, version: string | number): string | null {
  const unknown = unknownVersion(version);
  return unknown === null ? null : `${subject} ${unknown.text}; ${unknown.advice}`;
}
