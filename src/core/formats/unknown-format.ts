/** The error that every reader of PostgreSQL's files throws for a format that it does not know. */
import { newestMajor, oldestMajor } from './postgres-versions.js';

/** The file itself may be sound. */
export class UnknownFormat extends Error {
  constructor(subject: string, format: string) {
    super(
      `${subject} has the unknown format ${format}: this pgkeeper reads the files of PostgreSQL ${oldestMajor} to ${newestMajor}; install a release that supports this server`,
    );
    this.name = 'UnknownFormat';
  }
}
