/** The applications of this folder, and what docs/pool-frameworks.md says of each. */
import type { Command } from './client.js';

export interface Framework {
  readonly name: string;
  /** Its working directory, below this folder. */
  readonly folder: string;
  readonly client: Command;
  /** What its action `version` must say, where the test depends on that. */
  readonly version?: RegExp;
  readonly variables?: Readonly<Record<string, string>>;
  /** Its own tool, for migration 1 or 2. A bare driver has none, and sends the SQL itself. */
  readonly migrate?: (version: number) => Command;
  /** What gets the pool's refusal with the default options, and works with APP_REMEDY. */
  readonly refused?: 'migrate' | 'alone add' | 'alone stream';
}

const pdo = { folder: '.', refused: 'alone add' } as const;
const psycopg = { folder: '.' } as const;
const rake = ['-e', 'require "rake"; Rake.application.run', '--'] as const;

export const frameworks: readonly Framework[] = [
  {
    name: 'Django',
    folder: 'django',
    client: ['python3-django', 'app.py'],
    migrate: (version) => [
      'python3-django',
      ...['-m', 'django', 'migrate', '--settings=settings'],
      ...(version === 1 ? ['blog', '0001'] : []),
    ],
    refused: 'alone stream',
  },
  {
    name: 'Rails',
    folder: 'rails',
    client: ['ruby-13', 'app.rb'],
    migrate: (version) => ['ruby-13', ...rake, 'db:migrate', `VERSION=${version}`],
    refused: 'migrate',
  },
  { name: 'PDO with libpq 15', client: ['php-12', 'pdo_app.php'], version: /libpq 15/, ...pdo },
  { name: 'PDO with libpq 17', client: ['php-13', 'pdo_app.php'], version: /libpq 17/, ...pdo },
  {
    name: 'psycopg with libpq 15',
    client: ['python3-12', 'psycopg_app.py'],
    version: /libpq 15/,
    ...psycopg,
  },
  {
    name: 'psycopg with libpq 17',
    client: ['python3-django', 'psycopg_app.py'],
    version: /libpq 17/,
    ...psycopg,
  },
  {
    name: 'JDBC',
    folder: '.',
    client: ['java-13', '-XX:TieredStopAtLevel=1', '-XX:-UsePerfData', 'JdbcClient.java'],
  },
  { name: 'pgx', folder: '.', client: ['./go_app', 'pgx'] },
  {
    name: 'lib/pq',
    folder: '.',
    client: ['./go_app', 'postgres'],
    // It insists on TLS by default, and the test's server has none.
    variables: { PGSSLMODE: 'disable' },
  },
  {
    name: 'Knex',
    folder: 'knex',
    client: ['node-with-knex', 'app.js'],
    migrate: (version) => ['knex', version === 1 ? 'migrate:up' : 'migrate:latest'],
  },
];
