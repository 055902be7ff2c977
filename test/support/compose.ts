/** The shipped Compose file on a Docker daemon in a sandbox, with a client that writes through HAProxy. */

import assert from 'node:assert/strict';
import { copyFileSync, mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { until } from '../../src/testbed/until.js';
import { type Acknowledged, writesTable } from '../../src/testbed/writer.js';
import { startDocker } from './docker.js';
import type { Application } from './pool-client.js';
import { assertRowsPresent } from './safety.js';
import { Sandbox } from './sandbox.js';

export const nodes = ['n1', 'n2', 'n3'] as const;
export const composeFile = fileURLToPath(new URL('../../../deploy/container/compose.yaml', import.meta.url));
const clientProgram = fileURLToPath(new URL('client-beside-main.js', import.meta.url));
const maxWaitMs = 90_000;

function variable(name: string): string {
  const value = process.env[`PGKEEPER_CONTAINERS_${name}`];
  assert.ok(value, 'run this file with npm run containers');
  return value;
}

export const containerOf = (service: string): string => `pgkeeper-${service}-1`;

export class ComposeProject {
  readonly image = variable('IMAGE_NAME');
  readonly acknowledged: Acknowledged[] = [];
  readonly box: Sandbox;

  private constructor(box: Sandbox) {
    this.box = box;
  }

  /** `files` are put beside compose.yaml. `archive` names the variable with the image. No container is started. */
  static async prepare(files: Readonly<Record<string, string>>, archive = 'IMAGE'): Promise<ComposeProject> {
    const project = new ComposeProject(await Sandbox.start());
    const { folder } = project.box;
    copyFileSync(composeFile, join(folder, 'compose.yaml'));
    for (const [name, text] of Object.entries(files)) project.write(name, text);
    await startDocker(project.box);
    await project.docker('load', '--input', variable(archive));
    return project;
  }

  write(name: string, text: string): void {
    const path = join(this.box.folder, name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, text);
  }

  async loadReleasedImage(release: string): Promise<void> {
    await this.docker('load', '--input', JSON.parse(variable('RELEASED_IMAGES'))[release]);
  }

  /** Prints the containers' logs if `body` fails. */
  async withLogs(body: () => Promise<void>): Promise<void> {
    const began = new Date();
    try {
      await body();
    } catch (error) {
      for (const service of [...nodes, 'db', 'pool'])
        console.log(`--- ${service}\n${(await this.log(service, began)).slice(-6000)}`);
      throw error;
    }
  }

  /** Runs a `docker compose` line in a folder that has no Compose file. */
  elsewhere(line: string): Promise<string> {
    const script = `cd / && ${line.replace('docker compose', '"$0"')}`;
    return this.box.output('sh', ['-c', script, join(variable('COMPOSE_BIN'), 'docker-compose')]);
  }

  async docker(...args: string[]): Promise<string> {
    return (await this.box.output('docker', args)).trim();
  }

  compose(...args: string[]): Promise<string> {
    return this.box.output(join(variable('COMPOSE_BIN'), 'docker-compose'), args, { timeoutMs: 180_000 });
  }

  /** Runs lines of the manual beside compose.yaml. Never rejects. */
  shell(lines: string) {
    const script = lines.replaceAll('docker compose', '"$0"');
    const program = join(variable('COMPOSE_BIN'), 'docker-compose');
    return this.box.run('sh', ['-ec', script, program], { timeoutMs: 300_000 });
  }

  exec(service: string, ...words: string[]): Promise<string> {
    return this.docker('exec', containerOf(service), ...words);
  }

  inspect(service: string, format: string): Promise<string> {
    return this.docker('inspect', '--format', format, containerOf(service));
  }

  /** Runs a shell script on the volume of a stopped node, as root. */
  onVolume(node: string, script: string): Promise<string> {
    const volume = `--volume=pgkeeper_${node}:/var/lib/pgkeeper`;
    return this.docker('run', '--rm', '--network=none', '--user=0', volume, this.image, 'sh', '-ec', script);
  }

  /** Both output streams of the container, from the time `since` on. */
  async log(service: string, since = new Date(0)): Promise<string> {
    const args = ['logs', '--since', since.toISOString(), containerOf(service)];
    const { stdout, stderr } = await this.box.run('docker', args);
    return stdout + stderr;
  }

  sql(node: string, query: string): Promise<string> {
    return this.exec(node, 'psql', '-XAtq', '-d', 'postgres', '-c', query);
  }

  /** The body of a page behind the published port of the dashboard. */
  async page(path: string): Promise<string> {
    const { token } = JSON.parse(
      await this.exec(await this.master(), 'pgkeeper', 'uri', '--dashboard', '--json'),
    );
    const script = `fetch(process.argv[1], { headers: { authorization: 'Bearer ' + process.argv[2] } }).then(async (r) => { console.log(await r.text()); process.exitCode = r.ok ? 0 : 1; })`;
    return this.box.output(process.execPath, ['-e', script, `http://127.0.0.1:8008${path}`, token]);
  }

  async answers(node: string, path: string): Promise<boolean> {
    const probe = ['exec', containerOf(node), '/usr/share/pgkeeper/container/probe', '127.0.0.1', path];
    return (await this.box.run('docker', probe)).status === 0;
  }

  master(): Promise<string> {
    const find = async () => {
      for (const node of nodes) if (await this.answers(node, '/primary?permit=1')) return node;
      return null;
    };
    return until('a node is master', find, maxWaitMs);
  }

  async standby(): Promise<string> {
    return (await this.master()) === 'n3' ? 'n2' : 'n3';
  }

  /** The client connects to the published port for writes. It ends with the sandbox. */
  async startClient(): Promise<void> {
    const setUp = `alter role postgres password 'client'; create table ${writesTable} (id bigint primary key)`;
    const master = await this.master();
    await this.sql(master, setUp);
    const hasTls = (await this.sql(master, 'show ssl')) === 'on';
    // The client is the superuser, which a new cluster admits only by a rule.
    if (hasTls)
      await this.exec(
        master,
        'sh',
        '-c',
        'echo hostssl all postgres all scram-sha-256 | pgkeeper hba --file -',
      );
    const args = [clientProgram, 'db', '127.0.0.1', '5432', '1', '1', '3'];
    const { stdout } = this.box.spawn(process.execPath, args, {
      PGPASSWORD: 'client',
      PGSSLMODE: hasTls ? 'no-verify' : 'disable',
    });
    createInterface({ input: stdout }).on('line', (line) => this.acknowledged.push(JSON.parse(line)));
  }

  /** The role `app` on a published port. A cluster from before 0.10.0 has no TLS. */
  application(port: number, sslmode: 'no-verify' | 'disable' = 'no-verify'): Application {
    const uri = `postgresql://app:app@127.0.0.1:${port}/postgres?sslmode=${sslmode}`;
    return { box: this.box, uri, sql: async (query) => this.sql(await this.master(), query) };
  }

  /** Waits until all nodes would pause the pool, or until none would. */
  async untilPoolIsListed(isListed: boolean): Promise<void> {
    for (const node of nodes) {
      const lists = async () => (await this.sql(node, 'show pg_keeper.pgbouncer')) !== '';
      await until(
        `${node} has the pool: ${isListed}`,
        async () => (await lists()) === isListed,
        maxWaitMs,
        500,
      );
    }
  }

  async untilWritten(): Promise<void> {
    const count = this.acknowledged.length;
    await until('the client writes', () => this.acknowledged.length > count + 5, maxWaitMs);
  }

  async untilInService(): Promise<void> {
    for (const node of nodes)
      await until(`${node} is in service`, () => this.answers(node, '/in-service'), maxWaitMs, 500);
  }

  /** Waits until all nodes are in service and the client writes. Then checks that no acknowledged row is lost. */
  async untilWhole(): Promise<void> {
    await this.untilInService();
    await this.untilWritten();
    const acknowledged = [...this.acknowledged];
    const present = await this.sql(await this.master(), `select id from ${writesTable}`);
    assertRowsPresent(acknowledged, present.split('\n'), 'the master');
  }

  /** The longest time between two acknowledgements, from the one with the index `first` on. */
  longestPauseMs(first: number): number {
    const times = this.acknowledged.slice(Math.max(0, first - 1)).map(({ at }) => at);
    return Math.round(times.reduce((max, at, i) => Math.max(max, at - (times[i - 1] ?? at)), 0));
  }
}
