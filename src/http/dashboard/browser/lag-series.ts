/** Turns lag samples into the lines of the chart. */
import { type LagSample, lagIntervals } from '../data.js';

export interface Series {
  readonly node: string;
  /** Runs of samples. The line is interrupted between runs, because nothing is known there. */
  readonly runs: readonly (readonly LagSample[])[];
  readonly peak: number;
}

/** A poll takes some seconds while a server hangs. */
const shortestGapMs = 10_000;

export function seriesOf(
  stored: readonly LagSample[],
  live: readonly LagSample[],
  from: number,
  to: number,
): readonly Series[] {
  const intervalMs = (to - from) / lagIntervals;
  const liveGapMs = Math.max(shortestGapMs, 2.5 * intervalMs);
  const storedGapMs = Math.max(liveGapMs, 2.5 * usualSpacing(stored));
  const storedSamples = new Set(stored);
  const areJoined = (a: LagSample, b: LagSample) =>
    b.at - a.at <= (storedSamples.has(a) || storedSamples.has(b) ? storedGapMs : liveGapMs);
  const samples = [...stored, ...live].filter(({ at }) => at >= from && at <= to);
  return [...new Set(samples.map(({ node }) => node))].sort().map((node) => {
    const own = samples.filter((sample) => sample.node === node);
    const points = peaksOf(own, intervalMs);
    const runs: LagSample[][] = [];
    for (const point of points) {
      const last = runs.at(-1)?.at(-1);
      if (last !== undefined && areJoined(last, point)) runs.at(-1)?.push(point);
      else runs.push([point]);
    }
    return { node, runs, peak: Math.max(...points.map(({ bytes }) => bytes)) };
  });
}

/** Keeps the highest sample of each interval. */
function peaksOf(samples: readonly LagSample[], intervalMs: number): readonly LagSample[] {
  const peaks = new Map<number, LagSample>();
  for (const sample of samples) {
    const interval = Math.floor(sample.at / intervalMs);
    if (sample.bytes >= (peaks.get(interval)?.bytes ?? 0)) peaks.set(interval, sample);
  }
  return [...peaks.values()].sort((a, b) => a.at - b.at);
}

/** The median time between samples, which is lag_history_interval or the length of an interval. */
function usualSpacing(samples: readonly LagSample[]): number {
  const times = [...new Set(samples.map(({ at }) => at))].sort((a, b) => a - b);
  const spacings = times.slice(1).map((at, index) => at - (times[index] ?? at));
  return spacings.sort((a, b) => a - b)[Math.floor(spacings.length / 2)] ?? 0;
}
