/** Finds a wal_sender_shutdown_timeout that can make a switchover fail. Pure. */

import {
  parseSenderTimeout,
  safeSenderTimeoutMs,
  senderTimeoutMs,
  senderTimeoutSetting,
} from '../../../core/switchover/sender-timeout.js';
import { type ServerFacts, settingOf } from '../../polls/server-facts.js';
import { type Finding, finding } from '../finding.js';

export function senderTimeoutFindings(facts: ServerFacts): readonly Finding[] {
  const sources = [
    {
      value: settingOf(facts, senderTimeoutSetting),
      place: '',
      fix: `pgkeeper set ${senderTimeoutSetting}=-1`,
    },
    {
      value: parseSenderTimeout(settingOf(facts, 'primary_conninfo')) ?? '',
      place: ' in the options of primary_conninfo',
      fix: 'remove it from the value of SHOW primary_conninfo, set that with ALTER SYSTEM, and reload; remove it from the registered conninfos too',
    },
  ];
  return sources
    .filter(({ value }) => senderTimeoutMs(value) < safeSenderTimeoutMs)
    .map(({ value, place, fix }) => {
      const text = `${senderTimeoutSetting} is ${value}${place}: a master can stop before its standby has all WAL, and then a switchover fails`;
      return finding('warning', facts, senderTimeoutSetting, text, fix);
    });
}
