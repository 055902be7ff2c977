/** The values of the comparison, and its table with a column for each contender. */
import { median } from '../figure.js';
import { type ContenderName, contenderNames } from './contender.js';

interface Row {
  /** "yes" counts the runs with the value 1, and "total" adds the runs up. Any other unit follows the median. */
  readonly unit: string;
  readonly values: Partial<Record<ContenderName, readonly number[]>>;
}

function formatCell(unit: string, values: readonly number[] | undefined): string {
  if (values === undefined) return 'not measured';
  const sum = values.reduce((a, b) => a + b);
  if (unit === 'total') return String(sum);
  if (unit === 'yes' && values.length > 1) return `${sum} of ${values.length}`;
  if (unit === 'yes') return sum === 1 ? 'yes' : 'no';
  const text = (value: number) => value.toFixed(unit === 's' ? 2 : 0);
  const range = values.length > 1 ? `(${text(Math.min(...values))} to ${text(Math.max(...values))})` : '';
  return `${text(median(values))} ${unit} ${range}`.trim();
}

export class Comparison {
  /** The versions and settings. */
  readonly notes: string[] = [];
  readonly rows: Record<string, Row> = {};

  /** `name` is "case: figure". */
  add(contender: ContenderName, name: string, unit: string, value: number): void {
    const { values } = this.rows[name] ?? {};
    this.rows[name] = { unit, values: { ...values, [contender]: [...(values?.[contender] ?? []), value] } };
    process.stderr.write(`${contender}: ${name}: ${formatCell(unit, [value])}\n`);
  }

  table(): string {
    const head = ['median (range)', ...contenderNames, 'runs'];
    const rows = Object.entries(this.rows)
      .sort(([a], [b]) => a.localeCompare(b, 'en'))
      .map(([name, { unit, values }]) => [
        name,
        ...contenderNames.map((contender) => formatCell(unit, values[contender])),
        Math.min(...Object.values(values).map(({ length }) => length)),
      ]);
    const lines = [head, head.map(() => '---'), ...rows].map((cells) => `| ${cells.join(' | ')} |`);
    return [...this.notes, '', ...lines].join('\n');
  }
}
