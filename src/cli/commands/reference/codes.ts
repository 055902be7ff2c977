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

/** Says where a code appears. */
export type CodeKind =
  | 'warning of a worker'
  | 'message of a worker'
  | 'message of the guard'
  | 'event of the registry'
  | 'event of a major upgrade'
  | 'finding'
  | 'reason in the history';

export interface Code {
  readonly name: string;
  readonly kind: CodeKind;
  readonly meaning: string;
  readonly advice: string | null;
  /** The sentence that a worker logs, with its placeholders. */
  readonly message?: string;
}

export const workerCodes: readonly (Code & { readonly name: ReasonCode })[] = (
  Object.keys(reasons) as ReasonCode[]
).map((name) => {
  const [meaning, advice] = reasonAdvice[name];
  const kind = isWarning(name) ? 'warning of a worker' : 'message of a worker';
  return { name, kind, meaning, advice, message: reasons[name] };
});

function codesOf(kind: CodeKind, table: CodeTable): readonly Code[] {
  return Object.entries(table).map(([name, [meaning, advice]]) => ({ name, kind, meaning, advice }));
}

export const allCodes: readonly Code[] = [
  ...workerCodes,
  ...codesOf('message of the guard', guardCodes),
  ...codesOf('event of the registry', registryCodes),
  ...codesOf('event of a major upgrade', upgradeCodes satisfies Record<UpgradeEventCode, CodeText>),
  ...codesOf('finding', findingCodes),
  ...codesOf('reason in the history', historyCodes satisfies Record<ChangeReason, CodeText>),
];
