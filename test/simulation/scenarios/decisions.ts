/** Records the decisions of a scenario's workers, and runs triggers at the moment of a decision. */
import type { ReasonCode, ReasonRecord } from '../../../src/core/model/reasons.js';
import type { Cluster } from '../model/cluster.js';

export interface Decision {
  readonly host: string;
  readonly code: ReasonCode;
  readonly at: number;
  readonly details: ReasonRecord['details'];
}

interface Trigger {
  readonly host: string;
  readonly code: ReasonCode;
  readonly action: () => void;
}

export class Decisions {
  #made: Decision[] = [];
  #triggers: Trigger[] = [];

  constructor(cluster: Cluster, perform: (action: () => void) => void) {
    cluster.onDecision = ({ name }, text, { details }) => {
      const code = text as ReasonCode;
      this.#made.push({ host: name, code, at: cluster.world.now, details });
      const due = this.#triggers.filter((trigger) => trigger.host === name && trigger.code === code);
      this.#triggers = this.#triggers.filter((trigger) => !due.includes(trigger));
      for (const { action } of due) perform(action);
    };
  }

  trigger(host: string, code: ReasonCode, action: () => void): void {
    this.#triggers.push({ host, code, action });
  }

  forgetTriggers(): void {
    this.#triggers = [];
  }

  forget(): void {
    this.#made = [];
  }

  of(code: ReasonCode, host?: string): readonly Decision[] {
    return this.#made.filter((each) => each.code === code && (host === undefined || each.host === host));
  }
}
