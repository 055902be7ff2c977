/** A test cluster with what `init` and `join` install: their settings, T = 5 s, passwords, and the jobs' real periods. */

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { type ClusterOptions, TestCluster, type TestNode } from '../../src/testbed/cluster.js';
import { until } from '../../src/testbed/until.js';
import { environment } from './command-line.js';
import { type GateOption, gateOptions } from './default-gate.js';
import { linkLibrariesWithoutGate } from './gate-module.js';
import { losePower } from './guards.js';
import { withLogs } from './safety.js';

/** Of the options, `syncNames` only says whether sync is on. */
export class InstalledCluster extends TestCluster {
  readonly passfile = join(this.folder, 'secret', 'pgpass');
  readonly #hasGate: boolean;

  /** The name under which a node is registered. Default: its address. */
  hostOf: ((node: string) => string) | null = null;

  constructor(options: ClusterOptions & GateOption) {
    super(options);
    this.#hasGate = options.gate !== false;
  }

  override async create(): Promise<void> {
    const { nodes, syncNames } = this.options;
    const first = await this.addServer('n1');
    const network = ['--network', first.server.host.replace(/\d+$/, '0/24')];
    const sync = syncNames === '' ? ['--async'] : [];
    await this.#setUp(first, 'init', '--passfile', this.passfile, ...network, ...sync);
    for (let number = 2; number <= nodes; number++) await this.join(`n${number}`, first);
    await this.untilSettled(first.name);
  }

  async join(name: string, { server }: TestNode, ...more: readonly string[]): Promise<string> {
    const from = ['--from', `${server.host}:${server.port}`, '--password-file', this.passfile];
    return this.#setUp(await this.addServer(name), 'join', ...from, ...more);
  }

  /** Runs a command on that node's host, and returns its output. Rejects if it fails. */
  async run(node: TestNode, ...args: readonly string[]): Promise<string> {
    return (await this.#execute(node, args)).stdout;
  }

  /** Like `run`, but never rejects. `text` is all output in one line. */
  async attempt(node: TestNode, ...args: readonly string[]): Promise<{ code: number; text: string }> {
    const { code = 0, stdout, stderr } = await this.#execute(node, args).catch((error) => error);
    return { code, text: `${stdout} ${stderr}`.replace(/\s+/g, ' ') };
  }

  /** Waits until a command prints that, and returns the match. */
  untilPrinted(node: TestNode, command: string, pattern: RegExp): Promise<RegExpExecArray> {
    const find = async () => {
      const { text } = await this.attempt(node, command);
      return pattern.exec(text) ?? assert.fail(text);
    };
    return until(`${command} prints ${pattern}`, find, 45_000, 1000);
  }

  /** Kills worker, guard and server. */
  async switchOff(node: TestNode): Promise<void> {
    await losePower(node);
    await until(`${node.name} is dead`, () => !node.server.isRunning());
  }

  /** Waits for a master other than `old` that acknowledges a commit. */
  untilMaster(old?: TestNode): Promise<TestNode> {
    const find = async () => {
      const master = await this.master();
      if (master === null || master === old) return null;
      await master.server.query(`select pg_logical_emit_message(true, 'test', '')`);
      return master;
    };
    return until('a master commits', find, 60_000, 200);
  }

  /** A test that shows the logs if it fails. */
  step(title: string, body: () => Promise<void>): void {
    test(title, () => body().catch((error: unknown) => Promise.reject(withLogs(error, this.logs()))));
  }

  #execute({ server, worker }: TestNode, args: readonly string[]) {
    const onHost = server.namespace === null ? [] : ['ip', 'netns', 'exec', server.namespace];
    const [program = '', ...rest] = [...onHost, process.execPath, worker.program, ...args];
    const env = environment({ ...this.commandEnvironment(), PGDATA: server.dataDirectory });
    return promisify(execFile)(program, rest, { env });
  }

  /** More variables for the commands, and so for the servers that they start. The workers do not get them. */
  protected commandEnvironment(): Record<string, string> {
    return {};
  }

  protected override workerConninfo(): null {
    return null;
  }

  /** Returns the command's output. */
  async #setUp(node: TestNode, ...command: readonly string[]): Promise<string> {
    const { name, host, port, folder, dataDirectory, installation } = node.server;
    const settings = {
      // A killed server must leave nothing outside its folder.
      unix_socket_directories: folder,
      dynamic_shared_memory_type: 'mmap',
      ...(this.#hasGate
        ? {}
        : { dynamic_library_path: linkLibrariesWithoutGate(installation, join(folder, 'libdir')) }),
      ...this.options.settings,
      ...this.options.settingsOf?.[name],
    };
    const given = Object.entries(settings).flatMap((setting) => ['--set', setting.join('=')]);
    const { stdout, stderr } = await this.#execute(node, [
      ...command,
      ...[
        '-D',
        dataDirectory,
        '--name',
        name,
        '--host',
        this.hostOf?.(name) ?? host,
        '--port',
        String(port),
        '--no-service',
      ],
      ...['--bin-directory', installation.binDirectory],
      ...gateOptions(installation, given),
      ...given,
    ]);
    // The test's clients log in without a password.
    const rules = join(dataDirectory, 'pg_hba.conf');
    writeFileSync(rules, `host all postgres all trust\n${readFileSync(rules, 'utf8')}`);
    node.server.signalPostmaster('SIGHUP');
    node.worker.start();
    return stdout + stderr;
  }
}
