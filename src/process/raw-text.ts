/**
 * Text from PostgreSQL's configuration files, which hold bytes in no declared encoding. Valid UTF-8 becomes
 * ordinary text. Any other byte becomes the unpaired surrogate U+DC00 + byte, so that it can be restored.
 */
import { isUtf8 } from 'node:buffer';

const rawBase = 0xdc00;
const rawByte = /([\udc80-\udcff])/u;

export function textOfBytes(bytes: Buffer): string {
  if (isUtf8(bytes)) return bytes.toString('utf8');
  let text = '';
  for (let at = 0; at < bytes.length; ) {
    const length = [1, 2, 3, 4].find((count) => isUtf8(bytes.subarray(at, at + count)));
    text +=
      length === undefined
        ? String.fromCharCode(rawBase + bytes.readUInt8(at))
        : bytes.toString('utf8', at, at + length);
    at += length ?? 1;
  }
  return text;
}

export function bytesOfText(text: string): Buffer {
  return Buffer.concat(
    text
      .split(rawByte)
      .map((part, index) => (index % 2 === 0 ? Buffer.from(part) : Buffer.of(part.charCodeAt(0) - rawBase))),
  );
}

/** Node passes arguments as UTF-8. A command with other bytes is therefore put together by the shell. */
export function shellCommandOf(command: string): string {
  if (!rawByte.test(command)) return command;
  const octal = [...bytesOfText(command)].map((byte) => `\\${byte.toString(8).padStart(3, '0')}`);
  return `eval "$(printf '${octal.join('')}')"`;
}
