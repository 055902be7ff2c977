/** Values as the page shows them. Times are in the browser's time zone. */
import { formatBytes } from '../../../text/bytes.js';

export function bytesText(bytes: number | null): string {
  return formatBytes(bytes)?.replace('.0 ', ' ') ?? 'unknown';
}

export function durationText(ms: number): string {
  if (ms < 1000) return `${Math.round(ms)} ms`;
  return ms < 60_000 ? `${(ms / 1000).toFixed(1)} s` : ageText(ms);
}

export function ageText(ms: number): string {
  const seconds = Math.max(0, Math.round(ms / 1000));
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  return seconds < 172_800 ? `${Math.round(seconds / 3600)} h` : `${Math.round(seconds / 86_400)} d`;
}

/** '2026-03-01 14:05:09'. */
export function dateText(at: number): string {
  const local = new Date(at - new Date(at).getTimezoneOffset() * 60_000);
  return local.toISOString().slice(0, 19).replace('T', ' ');
}

export function clockText(at: number): string {
  return dateText(at).slice(11);
}
