/** Every code that a log, an event or the history can show, for `pgkeeper help` and docs/reason-codes.md. */

import { isWarning, type ReasonCode, reasons } from '../../../core/model/reasons.js';
import type { ChangeReason } from '../../../postgres/registry/history.js';
import type { UpgradeEventCode } from '../../../postgres/registry/upgrade.js';
import { findingCodes } from '../../../text/finding-codes.js';
import {
  type CodeTable,
  type CodeText,
  guardCodes,
  historyCodes,
  registryCodes,
  upgradeCodes,
} from '../../../text/other-codes.js';
import { reasonAdvice } from '../../../text/reason-advice.js';

export interface Code extends CodeText {
  readonly name: string;
  /** Says where the code appears. */
  readonly kind: string;
}

export const workerCodes: readonly (Code & { readonly name: ReasonCode })[] = (
  Object.keys(reasons) as ReasonCode[]
).map((name) => ({
  name,
  kind: isWarning(name) ? 'warning of a worker' : 'message of a worker',
  meaning: reasons[name],
  advice: reasonAdvice[name],
}));

function codesOf(kind: string, table: CodeTable): readonly Code[] {
  return Object.entries(table).map(([name, text]) => ({ name, kind, ...text }));
}

export const otherCodes: readonly Code[] = [
  ...codesOf('message of the guard', guardCodes),
  ...codesOf('event of the registry', registryCodes),
  ...codesOf('event of a major upgrade', upgradeCodes satisfies Record<UpgradeEventCode, CodeText>),
  ...codesOf('finding', findingCodes),
  ...codesOf('reason in the history', historyCodes satisfies Record<ChangeReason, CodeText>),
];
