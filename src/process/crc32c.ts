/** CRC-32C, the checksum of WAL records and of pg_control. Begin with ~0, and invert the result. */

const crcTable = Int32Array.from({ length: 256 }, (_, byte) => {
  let value = byte;
  for (let bit = 0; bit < 8; bit++) value = (value >>> 1) ^ (value & 1 ? 0x82f6_3b78 : 0);
  return value;
});

export function crc32c(before: number, bytes: Buffer): number {
  let sum = before;
  for (const byte of bytes) sum = (sum >>> 8) ^ (crcTable[(sum ^ byte) & 0xff] ?? 0);
  return sum;
}
