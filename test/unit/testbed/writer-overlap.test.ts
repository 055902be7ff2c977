/** The measure of overlap between two masters, which the tests on real servers rely on. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Acknowledged, overlapOf } from '../../../src/testbed/writer.js';

const row = (id: number, server: string, sentAt: number, at: number): Acknowledged => ({
  id,
  server,
  serverStart: 'once',
  sentAt,
  at,
});
const before = row(1, 'n1', 0, 10);
const next = row(2, 'n2', 90, 100);

test('masters that write one after the other do not overlap', () => {
  assert.equal(overlapOf([before, next]), 0);
  assert.equal(overlapOf([before, next], new Set()), 0);
});

test('a new write on a deposed master is an overlap, whichever server has the row', () => {
  const rows = [before, next, row(3, 'n1', 120, 130)];
  assert.equal(overlapOf(rows), 30);
  assert.equal(overlapOf(rows, new Set()), 20);
  assert.equal(overlapOf(rows, new Set([3])), 30);
});

test('a late acknowledgement of an old write is an overlap only if the new master lacks the row', () => {
  const rows = [before, next, row(3, 'n1', 20, 150)];
  assert.equal(overlapOf(rows), 50, 'the missing rows are unknown');
  assert.equal(overlapOf(rows, new Set([3])), 50);
  assert.equal(overlapOf(rows, new Set()), 0);
});

test('a late acknowledgement does not hide a later write', () => {
  const rows = [before, next, row(4, 'n1', 140, 145), row(3, 'n1', 20, 150)];
  assert.equal(overlapOf(rows, new Set()), 40);
});

test('the same applies if the late acknowledgement is the deposed master’s only one', () => {
  const rows = [next, row(3, 'n1', 20, 150), row(4, 'n2', 190, 200)];
  assert.equal(overlapOf(rows, new Set()), 0);
  assert.equal(overlapOf(rows, new Set([3])), 50);
});
