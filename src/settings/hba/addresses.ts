/** IP addresses and networks as numbers. Pure. */
import { isIP } from 'node:net';

export interface Address {
  readonly bits: 32 | 128;
  readonly value: bigint;
}

/** `value` is the first address. */
export interface Network extends Address {
  readonly mask: bigint;
  /** For messages. */
  readonly text: string;
}

const allOnes = (bits: number): bigint => (1n << BigInt(bits)) - 1n;

export function parseAddress(given: string): Address | null {
  const text = given.replace(/%.*$/, '');
  if (isIP(text) === 4)
    return { bits: 32, value: text.split('.').reduce((sum, part) => (sum << 8n) + BigInt(part), 0n) };
  if (isIP(text) !== 6) return null;
  // A URL spells an embedded IPv4 address in hexadecimal groups.
  const halves = new URL(`http://[${text}]`).hostname.slice(1, -1).split('::');
  const [head = [], tail = []] = halves.map((half) => (half === '' ? [] : half.split(':')));
  const groups = [...head, ...Array<string>(8 - head.length - tail.length).fill('0'), ...tail];
  return { bits: 128, value: groups.reduce((sum, group) => (sum << 16n) + BigInt(`0x${group}`), 0n) };
}

/** `maskText` is the length of a prefix, or a mask in the form of an address. */
export function parseNetwork(addressText: string, maskText: string): Network | null {
  const address = parseAddress(addressText);
  if (address === null) return null;
  const { bits } = address;
  const maskOf = (length: number): bigint => allOnes(bits) ^ allOnes(bits - length);
  const isPrefix = /^\d+$/.test(maskText) && Number(maskText) <= bits;
  const mask = isPrefix ? maskOf(Number(maskText)) : parseAddress(maskText)?.value;
  if (mask === undefined) return null;
  const length = mask.toString(2).replaceAll('0', '').length;
  const text = mask === maskOf(length) ? `${addressText}/${length}` : `${addressText} ${maskText}`;
  return { bits, value: address.value & mask, mask, text };
}

export function contains(network: Network, { bits, value }: Address): boolean {
  return network.bits === bits && (value & network.mask) === network.value;
}

/** The first and the last address. */
export function endsOf({ bits, value, mask }: Network): readonly Address[] {
  return [...new Set([value, value | (allOnes(bits) ^ mask)])].map((one) => ({ bits, value: one }));
}

export function isLoopback({ bits, value }: Address): boolean {
  return bits === 32 ? value >> 24n === 127n : value === 1n;
}
