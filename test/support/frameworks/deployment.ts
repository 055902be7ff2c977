/** One framework's application on one address: its migrations, its tenants, and the checks of their results. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { cpSync, mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { environment } from '../command-line.js';
import { Client, type Command, type Mode } from './client.js';
import type { Framework } from './frameworks.js';

export const sources = fileURLToPath(new URL('../../../../test/support/frameworks', import.meta.url));

/** Returns what the command prints. An error has all of its output. */
export async function run([program, ...args]: Command, cwd: string, env = environment()): Promise<string> {
  const { stdout } = await promisify(execFile)(program, args, { cwd, env }).catch((error) => {
    throw new Error(`${error.message}\n${error.stdout}`);
  });
  return stdout;
}

/** A temporary copy of the applications, because they write beside their sources. */
export async function buildApplications(): Promise<string> {
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-frameworks-'));
  cpSync(sources, folder, { recursive: true });
  await run(['go-sid', 'build', 'go_app.go'], folder);
  return folder;
}

/** A title begins with its tenant's name. A session without a tenant, such as pg_dump's, sees all rows. */
export const tenantPolicySql = `
  alter table posts enable row level security, force row level security;
  create policy own on posts using (starts_with(title, coalesce(current_setting('app.tenant', true), '')))`;

const migrationSql = [
  'create table posts (id bigserial primary key, title text)',
  'alter table posts add column body text',
];

export class Deployment {
  readonly #framework: Framework;
  readonly #folder: string;
  readonly #clients: Client[] = [];

  constructor(framework: Framework, applications: string) {
    this.#framework = framework;
    this.#folder = join(applications, framework.folder);
  }

  #environment(uri: string, withRemedy: boolean): NodeJS.ProcessEnv {
    return environment({
      ...this.#framework.variables,
      ...(withRemedy && { APP_REMEDY: '1' }),
      DATABASE_URL: uri,
    });
  }

  connect(uri: string, withRemedy = false): Client {
    const client = new Client(this.#framework.client, this.#folder, this.#environment(uri, withRemedy));
    this.#clients.push(client);
    return client;
  }

  async migrate(version: 1 | 2, uri: string, withRemedy = false): Promise<void> {
    const command = this.#framework.migrate?.(version);
    if (command !== undefined) await run(command, this.#folder, this.#environment(uri, withRemedy));
    else await this.connect(uri).ask('commit', 'execute', migrationSql[version - 1]);
  }

  stop(): void {
    for (const client of this.#clients.splice(0)) client.stop();
  }
}

/** A client that says once who it is, and from then on must see exactly the rows that it has committed. */
export class Tenant {
  /** The title of each acknowledged id. */
  readonly posts = new Map<number, string>();
  readonly client: Client;
  readonly #name: string;
  /** The request that it leaves out, as `MODE ACTION`. */
  readonly #skipped: string;
  #titles = 0;

  private constructor(client: Client, name: string, skipped: string) {
    this.client = client;
    this.#name = name;
    this.#skipped = skipped;
  }

  static async begin(client: Client, name: string, skipped = ''): Promise<Tenant> {
    await client.ask('alone', 'execute', `set app.tenant = '${name}'`);
    return new Tenant(client, name, skipped);
  }

  async work(rounds: number): Promise<void> {
    for (let round = 0; round < rounds; round++) {
      for (const mode of ['commit', 'alone'] as const) {
        if (this.#skipped !== `${mode} add`) await this.#add(mode);
        for (const action of ['list', 'stream'] as const)
          if (this.#skipped !== `${mode} ${action}`)
            assert.deepEqual(await this.client.ask(mode, action), [...this.posts.values()]);
      }
      await this.client.ask('rollback', 'add', `${this.#name}-undone`);
    }
  }

  async repeatReads(times: number): Promise<void> {
    const [id, title] = [...this.posts][0] ?? assert.fail('no post');
    for (let time = 0; time < times; time++) {
      assert.equal(await this.client.ask('alone', 'find', id), title);
      assert.deepEqual(await this.client.ask('alone', 'list'), [...this.posts.values()]);
    }
  }

  async #add(mode: Mode): Promise<void> {
    const title = `${this.#name}-${++this.#titles}`;
    const id = await this.client.ask(mode, 'add', title);
    this.posts.set(id, title);
    assert.equal(await this.client.ask(mode, 'find', id), title);
  }
}
