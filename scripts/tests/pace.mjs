// Measures the machine's speed, so that test clusters get a T in which their processes can start.

import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { root } from '../setup.mjs';

/** The program's start-up time, in ms, on a machine where keepalive_time = 1 s is enough. */
const usualMs = 85;

/**
 * Node.js 20 parses the certificates in NODE_EXTRA_CA_CERTS at every start, which can double the time of a
 * command. Test clusters have no use for them.
 */
const fastStart = { NODE_EXTRA_CA_CERTS: undefined };

function startMs() {
  const began = performance.now();
  const { status, stderr } = spawnSync(process.execPath, [join(root, 'dist', 'pgkeeper.js'), '--version'], {
    env: { ...process.env, ...fastStart },
  });
  if (status !== 0) throw new Error(`dist/pgkeeper.js --version: exit code ${status}: ${stderr}`);
  return performance.now() - began;
}

function measureKeepaliveMs() {
  // A shared machine can be slow for a second, and a needlessly long T prolongs the whole run.
  const ms = Math.min(...Array.from({ length: 15 }, startMs));
  return Math.min(2500, Math.max(1000, Math.round((10 * ms) / usualMs) * 100));
}

/**
 * Takes the keepalive_time of test clusters from PGKEEPER_TEST_KEEPALIVE_MS, or from a measurement. Returns a
 * function that builds the environment for a multiple of it.
 */
export function measurePace() {
  const given = process.env.PGKEEPER_TEST_KEEPALIVE_MS;
  const keepaliveMs = given === undefined ? measureKeepaliveMs() : Number(given);
  if (keepaliveMs !== 1000)
    console.log(`\nTest clusters run with keepalive_time = ${keepaliveMs} ms instead of 1000.`);
  return (times) => ({ ...fastStart, PGKEEPER_TEST_KEEPALIVE_MS: String(Math.round(times * keepaliveMs)) });
}
