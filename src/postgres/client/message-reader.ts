/**
 * Cuts a server's bytes into protocol messages and refuses those that `pg` cannot take. Its parser trusts
 * the server: it buffers any length, and it never returns from an error message without a terminator.
 */
import { type ConnectionError, forkError, protocolError } from './failure.js';

export const headerBytes = 5;
/** libpq has the same limit for an error during startup. */
const maxStartupBytes = 30_000;
/** The largest real message is a piece of a file in a copy: 8 MB in hexadecimal. */
const maxMessageBytes = 64 * 1024 * 1024;
/** `pg` keeps all rows of an answer in memory, and each row costs more than its bytes. */
const maxAnswerBytes = 256 * 1024 * 1024;
const rowOverheadBytes = 200;

const startupTypes = 'REN';
const sessionTypes = '123ACDEIKNSTZnst';
/** CopyBothResponse, CopyOutResponse, CopyData and CopyDone. */
const walTypes = 'WHdc';

export class MessageReader {
  #chunks: Buffer[] = [];
  #buffered = 0;
  #isFirst = true;
  #answerBytes = 0;
  readonly #sessionTypes: string;

  constructor(readsWal = false) {
    this.#sessionTypes = sessionTypes + (readsWal ? walTypes : '');
  }

  add(chunk: Buffer): void {
    this.#chunks.push(chunk);
    this.#buffered += chunk.length;
  }

  /** The next whole message with its header, or null. Throws a ConnectionError for one that is not valid. */
  next(isAuthenticated: boolean): Buffer | null {
    if (this.#buffered < headerBytes) return null;
    const start = this.#joined(headerBytes);
    const type = start.toString('latin1', 0, 1);
    const length = start.readUInt32BE(1) + 1;
    if (!(isAuthenticated ? this.#sessionTypes : startupTypes).includes(type))
      throw protocolError(`a message of type ${JSON.stringify(type)}`);
    if (length < headerBytes || length > (isAuthenticated ? maxMessageBytes : maxStartupBytes))
      throw (this.#isFirst ? forkFailure(start) : null) ?? protocolError(`a message of ${length} bytes`);
    if (this.#buffered < length) return null;
    const bytes = this.#joined(length);
    this.#chunks[0] = bytes.subarray(length);
    this.#buffered -= length;
    this.#isFirst = false;
    const message = bytes.subarray(0, length);
    this.#examine(type, message);
    return message;
  }

  /** Returns the first chunk. Joins all chunks first if it is shorter than `length`. */
  #joined(length: number): Buffer {
    const [first] = this.#chunks;
    if (first !== undefined && first.length >= length) return first;
    const all = Buffer.concat(this.#chunks);
    this.#chunks = [all];
    return all;
  }

  #examine(type: string, message: Buffer): void {
    if ((type === 'E' || type === 'N') && !hasTerminatedFields(message))
      throw protocolError('a malformed error or notice');
    if (type === 'Z') this.#answerBytes = 0;
    // Notifications, notices and parameter changes also come to an idle session, and are not kept. Nor is CopyData.
    else if (!'ANSd'.includes(type)) this.#answerBytes += message.length + rowOverheadBytes;
    if (this.#answerBytes > maxAnswerBytes) throw protocolError('an answer of more than 256 MB');
  }
}

function hasTerminatedFields(message: Buffer): boolean {
  let at = headerBytes;
  while (at > 0 && at < message.length && message[at] !== 0) at = message.indexOf(0, at) + 1;
  return at === message.length - 1;
}

/**
 * A postmaster that cannot fork says so in the format of protocol 2, before any TLS: `E`, a line and a zero
 * byte. That server is alive. Its text is not shown, because nothing has authenticated it.
 */
export function forkFailure(bytes: Buffer): ConnectionError | null {
  return /^E[^\0]+\n\0$/.test(bytes.toString('latin1')) ? forkError() : null;
}
