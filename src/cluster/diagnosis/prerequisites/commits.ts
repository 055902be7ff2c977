/**
 * Finds settings of one server that can lose an acknowledged commit despite synchronous replication, or that
 * let commits bypass the commit hold.
 */

import { settingAdvice } from '../../../text/setting-advice.js';
import { parseBoolean } from '../../../text/setting-values.js';
import { type ServerFacts, settingOf } from '../../polls/server-facts.js';
import { type Finding, finding, problemOf } from '../finding.js';

export function commitFindings(facts: ServerFacts, isRegistered: boolean): readonly Finding[] {
  const isDesired = (facts.syncWish ?? settingOf(facts, 'synchronous_standby_names')) !== '';
  const fix = settingAdvice(isRegistered, topic, 'on');
  return isDesired ? waitFindings(facts, fix) : holdFindings(facts, fix);
}

const topic = 'synchronous_commit';

/** `value` is a synchronous_commit. For a role or a subscription, PostgreSQL stores it as it was written. */
export function waitsForNobody(value: string | null): boolean {
  return value !== null && (value.toLowerCase() === 'local' || parseBoolean(value) === false);
}

/**
 * The commit hold matters without synchronous replication too. A worker sets it when it cannot stop its
 * server, or must not stop it yet.
 */
function holdFindings(facts: ServerFacts, fix: string): readonly Finding[] {
  const value = settingOf(facts, topic);
  if (!waitsForNobody(value)) return [];
  const text = `${topic} is ${value}: the worker cannot block such commits, so after several faults at once two servers may acknowledge them (docs/guarantees.md)`;
  return [finding('warning', facts, topic, text, fix)];
}

function waitFindings(facts: ServerFacts, fix: string): readonly Finding[] {
  const value = settingOf(facts, topic);
  if (value === 'remote_write') {
    const text = `${topic} is ${value}: a standby confirms a commit before it is on its disk, and a power cut there can lose it`;
    return [finding('warning', facts, topic, text, fix)];
  }
  if (!waitsForNobody(value)) return [];
  const text = `${topic} is ${value}: commits do not wait for the standbys in synchronous_standby_names`;
  return [problemOf('none', facts.name, topic, text, fix)];
}
