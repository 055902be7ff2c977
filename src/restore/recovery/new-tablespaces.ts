/**
 * Keeps the replay of CREATE TABLESPACE inside the restored folder. The record names the live node's directory, and
 * PostgreSQL has no option to map it. So the path is emptied in the fetched segment, which makes an in-place tablespace.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseLsn } from '../../core/formats/lsn.js';
import { pageBytes, pageHeader, recordHeader } from '../../postgres/voting/wal-page.js';
import { crc32c } from '../../process/crc32c.js';
import { replaceFile } from '../../process/files/durable.js';
import { messageOf } from '../../text/error-text.js';
import { fixedTablespaceMark } from './recovery-failure.js';
import type { PrivateServerPaths } from './restored-server.js';

const mark = 'pgkeeper-tablespace-records ';
const answerName = 'confined';

const refuseFound = `test -z "$found" || { echo "${fixedTablespaceMark}$found" >&2; exit 255; }`;

/**
 * Lines that precede the fetch. If that fails, PostgreSQL replays the backup's own segment, so it must have no such
 * record. pg_waldump exits with 1 at the end of the WAL. Any other failure of it ends the recovery.
 */
export function beforeFetchScript(waldump: string): readonly string[] {
  return [
    `created() { { LC_ALL=C ${waldump} -r Tablespace "$@" 2>/dev/null || test $? = 1 || kill -KILL $$; } | LC_ALL=C sed -n 's/.* lsn: \\([^,]*\\),.* desc: CREATE [0-9]* "\\/.*/\\1/p'; }`,
    `trap 'if test $? != 0 && test -f pg_wal/%f; then found=$(created -p pg_wal %f); ${refuseFound}; fi' EXIT`,
  ];
}

/**
 * Lines for restore_command, with quoted arguments. They report such records, wait for `confineTablespaces`, and
 * end the recovery if one is left. That happens to a record that begins in the previous segment, which is already read.
 */
export function confiningScript(sockets: string): readonly string[] {
  const answer = `${sockets}/${answerName}`;
  return [
    `ln -sf "$PWD/%p" ${sockets}/%f || exit 255`,
    `found=$(created -p ${sockets} %f)`,
    'if test -n "$found"; then',
    `  echo ${mark}$found >&2`,
    `  for i in $(seq 600); do rm ${answer} 2>/dev/null && break; sleep 0.1; done`,
    `  found=$(created -p ${sockets} %f)`,
    'fi',
    'size=$(wc -c < "%p"); set -- $(echo %f | sed "s/......../& /g"); start=$(((0x$2 << 32) + 0x$3 * size))',
    `from=$((start - ${pageBytes})); to=$((start + ${pageBytes}))`,
    'number=$(printf %%08X%%08X $((from >> 32)) $(((from & 0xFFFFFFFF) / size)))',
    'lsn() { printf %%X/%%X $(($1 >> 32)) $(($1 & 0xFFFFFFFF)); }',
    `for previous in "$PWD"/pg_wal/????????$number; do ln -sf "$previous" ${sockets}/$1$number; done`,
    `found=$found$(created -p ${sockets} -s $(lsn $from) -e $(lsn $to) $1$number %f)`,
    `rm -f ${sockets}/%f ${sockets}/$1$number`,
    refuseFound,
    'exit 0',
  ];
}

/** Acts on a line of the server's log. False if it is not the script's report. */
export function confineTablespaces({ folder, sockets, warnings }: PrivateServerPaths, line: string): boolean {
  if (!line.startsWith(mark)) return false;
  try {
    const file = join(folder, 'pg_wal', 'RECOVERYXLOG');
    const segment = readFileSync(file);
    for (const lsn of line.slice(mark.length).split(' '))
      emptyPath(segment, Number(parseLsn(lsn) % BigInt(segment.length)));
    // restore_command may have made a link into the archive, so the file is not changed in place.
    replaceFile(file, segment);
    replaceFile(join(sockets, answerName), '');
  } catch (error) {
    warnings.ofTool('pgkeeper', `cannot relocate a tablespace: ${messageOf(error)}`);
  }
  return true;
}

/** The bytes of each header that can precede a record's data, by its id in xlogrecord.h. */
const headerBytes: Readonly<Record<number, number>> = { 252: 5, 253: 3, 254: 5, 255: 2 };
/** From this id on, the header is that of the data, which comes last. */
const dataId = 254;
const oidBytes = 4;

function emptyPath(segment: Buffer, start: number): void {
  const offsets: number[] = [];
  for (let at = start; offsets.length < segment.readUInt32LE(start); at++) {
    if (at % pageBytes === 0) at += pageHeader.shortBytes;
    offsets.push(at);
  }
  const record = Buffer.from(offsets.map((at) => segment.readUInt8(at)));
  let data: number = recordHeader.bytes;
  for (let id = 0; id < dataId; data += headerBytes[id] ?? record.length) id = record.readUInt8(data);
  record.writeUInt8(0, data + oidBytes);
  const sum = crc32c(
    crc32c(~0, record.subarray(recordHeader.bytes)),
    record.subarray(0, recordHeader.checksumAt),
  );
  record.writeInt32LE(~sum, recordHeader.checksumAt);
  for (const [i, at] of offsets.entries()) segment.writeUInt8(record.readUInt8(i), at);
}
