/**
 * A host with its own name, network, memory size and Debian servers, in private namespaces.
 * Its files are in memory, and they end with it, as do its processes.
 */
import assert from 'node:assert/strict';
import { type ChildProcessWithoutNullStreams, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { shellWord } from '../../src/terminal/command-advice.js';
import { until } from '../../src/testbed/until.js';
import { environment, type Outcome, program, shortUpkeep } from './command-line.js';

const namespaces = ['--mount', '--net', '--pid', '--uts', '--ipc'];

/** It exits when its standard input closes, so it never outlives the test. */
const firstProcess = `
for folder in /run /dev/shm /etc/postgresql /var/lib/postgresql /var/log/postgresql; do
  mount -t tmpfs -o mode=755 tmpfs $folder
done
for folder in /etc/systemd/system /var/lib/pgsql; do
  if [ -d $folder ]; then mount -t tmpfs -o mode=755 tmpfs $folder; fi
done
mkdir /run/postgresql
chown postgres: /run/postgresql /dev/shm /etc/postgresql /var/lib/postgresql /var/log/postgresql
sed "s/^MemTotal:.*/MemTotal: $2 kB/" /proc/meminfo >/run/meminfo
mount --bind /run/meminfo /proc/meminfo
hostname "$1"
ip link set lo up
echo ready
cat >/dev/null
exit`;

export const pgkeeperLine = `${shellWord(process.execPath)} ${shellWord(program)}`;

export class PrivateHost {
  readonly #unshare: ChildProcessWithoutNullStreams;
  #firstPid = '';

  private constructor(name: string, megabytes: number) {
    const flags = [...namespaces, '--fork', '--kill-child', '--mount-proc', '--propagation', 'private'];
    this.#unshare = spawn('unshare', [
      ...flags,
      'bash',
      '-ec',
      firstProcess,
      'host',
      name,
      String(megabytes * 1024),
    ]);
  }

  static async start(name: string, megabytes: number): Promise<PrivateHost> {
    const host = new PrivateHost(name, megabytes);
    const { stdout, stderr, pid } = host.#unshare;
    const [first] = await Promise.race([once(stdout, 'data'), once(stderr, 'data')]);
    assert.equal(String(first), 'ready\n');
    host.#firstPid = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').trim();
    return host;
  }

  /** Gives this host the address 10.0.0.1, and the other one 10.0.0.2. */
  async connectTo(other: PrivateHost): Promise<void> {
    const link = `ip link add eth0 type veth peer name eth0 netns ${other.#firstPid}`;
    execFileSync('nsenter', ['--target', this.#firstPid, '--net', ...link.split(' ')]);
    for (const [i, host] of [this, other].entries())
      await host.succeed(`ip address add 10.0.0.${i + 1}/24 dev eth0; ip link set eth0 up`);
  }

  #spawn(...words: readonly string[]): ChildProcessWithoutNullStreams {
    const env = environment({ ...shortUpkeep, LC_ALL: 'C.UTF-8', TMPDIR: '/dev/shm' });
    return spawn('nsenter', ['--target', this.#firstPid, ...namespaces, ...words], { env });
  }

  run(line: string): Promise<Outcome> {
    const child = this.#spawn('bash', '-ec', line);
    child.stdin.end();
    return outcomeOf(child, { out: '', err: '' });
  }

  async succeed(line: string): Promise<Outcome> {
    const outcome = await this.run(line);
    assert.equal(outcome.code, 0, `${line}: ${outcome.out}${outcome.err}`);
    return outcome;
  }

  /** Runs the line on a terminal, and types `password` at the prompt. All output is in `out`. */
  async onTerminal(line: string, password?: string): Promise<Outcome> {
    const child = this.#spawn('script', '--quiet', '--return', '--command', line, '/dev/null');
    const text = { out: '', err: '' };
    const ended = outcomeOf(child, text);
    if (password !== undefined) {
      await until('the prompt', async () => text.out.includes('Password for') || child.exitCode !== null);
      child.stdin.write(`${password}\r`);
    }
    const outcome = await ended;
    return { ...outcome, out: outcome.out.replaceAll('\r', '') };
  }

  async stop(): Promise<void> {
    this.#unshare.stdin.end();
    if (this.#unshare.exitCode === null) await once(this.#unshare, 'exit');
  }
}

function outcomeOf(
  child: ChildProcessWithoutNullStreams,
  text: { out: string; err: string },
): Promise<Outcome> {
  child.stdout.on('data', (chunk) => (text.out += chunk));
  child.stderr.on('data', (chunk) => (text.err += chunk));
  return new Promise((resolve) => child.on('close', (code) => resolve({ code, ...text })));
}
