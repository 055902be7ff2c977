/** The metrics of one answer. Each scrape starts empty, so a value that is unknown now is left out. */
import { Counter, Gauge, Registry } from 'prom-client';
import type { Answer } from '../route.js';

type Labels = Readonly<Record<string, string>>;
type Value = number | boolean | null | undefined;
/** One value, or one for each set of labels. */
type Samples = Value | readonly (readonly [Labels, Value])[];

export class Scrape {
  readonly registry = new Registry();
  readonly #prefix: string;

  /** `labels` are added to every series. */
  constructor(prefix: string, labels: Labels) {
    this.#prefix = prefix;
    this.registry.setDefaultLabels(labels);
  }

  gauge(name: string, help: string, samples: Samples): void {
    const known = knownOf(samples);
    if (known.length === 0) return;
    const gauge = new Gauge(this.#configOf(name, help, known));
    for (const [labels, value] of known) gauge.set(labels, value);
  }

  counter(name: string, help: string, samples: Samples): void {
    const known = knownOf(samples);
    if (known.length === 0) return;
    const counter = new Counter(this.#configOf(name, help, known));
    for (const [labels, value] of known) counter.inc(labels, value);
  }

  async answer(): Promise<Answer> {
    const { registry } = this;
    return { status: 200, headers: { 'content-type': registry.contentType }, body: await registry.metrics() };
  }

  #configOf(name: string, help: string, known: readonly (readonly [Labels, number])[]) {
    const labelNames = Object.keys(known[0]?.[0] ?? {});
    return { name: `${this.#prefix}_${name}`, help, labelNames, registers: [this.registry] };
  }
}

function knownOf(samples: Samples): readonly (readonly [Labels, number])[] {
  const list = typeof samples === 'object' && samples !== null ? samples : [[{}, samples] as const];
  return list.flatMap(([labels, value]) => (value == null ? [] : [[labels, Number(value)] as const]));
}
