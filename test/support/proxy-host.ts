/**
 * A host with the packages of HAProxy and PgBouncer freshly installed. It is a mount namespace with a private /etc and /var/lib.
 * The programs and dpkg-query are real. A script stands in for systemctl, and runs them as Debian's units do.
 */
import { type ChildProcess, execFile, execFileSync, spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { chmodSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { signalProcess } from '../../src/process/processes.js';
import { readFileOrEmpty } from '../../src/process/read-file-or-empty.js';
import { makeTestFolder } from '../../src/testbed/cluster.js';
import { atExit } from './at-exit.js';
import { environment, type Outcome, program } from './command-line.js';

const names = ['haproxy', 'pgbouncer'] as const;
type Name = (typeof names)[number];

/** The file NAME.missing removes a unit. The file NAME.deaf makes its next reload do nothing, and NAME.broken its next start fail. */
const systemctl = (state: string): string => `#!/bin/bash
cd '${state}'
verb=$1; name=\${*: -1}; name=\${name%.service}
[ "$verb" = show ] || echo "$*" >> calls
pid=$(cat "$name.pid" 2>/dev/null)
# The command line is empty for a moment while HAProxy reloads.
runs() { [ -n "$pid" ] && grep -q '^State:.[^ZX]' "/proc/$pid/status" 2>/dev/null; }
dropIns() { cat "/etc/systemd/system/$1.service.d/"*.conf 2>/dev/null; }
fileLimit() { { echo 1024; sed -n 's/^LimitNOFILE=//p' "$name.loaded" 2>/dev/null; } | tail -1; }
stop() {
  runs && kill -"$([ "$name" = haproxy ] && echo TERM || echo INT)" "$pid"
  while runs; do sleep 0.05; done
}
case $verb in
show)
  [ "$name" = pgbouncer.socket ] && { echo inactive; exit; }
  [ -e "$name.missing" ] && { echo LoadState=not-found; exit; }
  echo LoadState=loaded; echo Type=notify; echo LimitNOFILESoft=$(fileLimit)
  echo "ExecStart={ path=$(command -v "$name-13") ; argv[]=$name }"
  [ "$name" = pgbouncer ] && echo User=nobody || grep -s ^User= haproxy.loaded | tail -1
  runs && printf 'ActiveState=active\\nMainPID=%s\\n' "$pid" || printf 'ActiveState=inactive\\nMainPID=0\\n'
  [ -e "$name.enabled" ] && echo UnitFileState=enabled || echo UnitFileState=disabled
  { echo Restart=no; grep -s ^Restart= "$name.loaded"; } | tail -1
  [ "$(dropIns "$name")" = "$(cat "$name.loaded" 2>/dev/null)" ] || echo NeedDaemonReload=yes ;;
daemon-reload) for one in haproxy pgbouncer; do dropIns $one > $one.loaded; done; true ;;
enable) touch "$name.enabled" ;;
disable) rm "$name.enabled" ;;
stop) stop ;;
reload) rm "$name.deaf" 2>/dev/null || kill -"$([ "$name" = haproxy ] && echo USR2 || echo HUP)" "$pid" ;;
restart)
  stop
  rm "$name.broken" 2>/dev/null && { echo "Job for $name.service failed"; exit 1; }
  : > "$name.log"
  start=$(sed -n 's/^ExecStart=//p' "$name.loaded" 2>/dev/null)
  if [ -n "$start" ]; then NOTIFY_SOCKET=/nonexistent exec setsid setpriv --reuid=haproxy --regid=haproxy --clear-groups $start
  elif [ "$name" = haproxy ]; then NOTIFY_SOCKET=/nonexistent exec setsid haproxy-13 -Ws -f /etc/haproxy/haproxy.cfg $(cat /etc/haproxy/options 2>/dev/null)
  else ulimit -Sn "$(fileLimit)" 2>/dev/null || ulimit -Sn hard
    exec setsid setpriv --reuid=nobody --regid=nogroup --clear-groups pgbouncer-13 /etc/pgbouncer/pgbouncer.ini
  fi >> "$name.log" 2>&1 < /dev/null &
  pid=$!; echo $pid > "$name.pid"
  until grep -qE 'process up|Loading success' "$name.log"; do [ -d "/proc/$pid" ] || exit 1; sleep 0.05; done ;;
*) exit 1 ;;
esac
`;

export class ProxyHost {
  readonly state = makeTestFolder();
  readonly #holder: ChildProcess;

  private constructor() {
    chmodSync(this.state, 0o755);
    const script = `cd "$0"; mkdir layers; mount -t tmpfs tmpfs layers; mkdir layers/upper layers/work
      mount -t overlay overlay -o "lowerdir=/etc,upperdir=$0/layers/upper,workdir=$0/layers/work" /etc
      mkdir layers/lib layers/libwork
      mount -t overlay overlay -o "lowerdir=/var/lib,upperdir=$0/layers/lib,workdir=$0/layers/libwork" /var/lib
      cd /etc; rm -rf haproxy pgbouncer pgkeeper-proxy systemd/system/haproxy.* systemd/system/pgbouncer.*
      grep -q ^haproxy: passwd || { echo haproxy:x:64123:64123::/:/bin/false >> passwd; echo haproxy:x:64123: >> group; }
      echo ready; exec cat`;
    this.#holder = spawn('unshare', ['--mount', '--propagation=private', 'sh', '-ec', script, this.state], {
      stdio: ['pipe', 'pipe', 'inherit'],
    });
    atExit(() => this.remove());
  }

  /** As on Debian, both programs run with their default files, and PgBouncer listens on loopback. */
  static async create(poolPort: number): Promise<ProxyHost> {
    const host = new ProxyHost();
    const { state } = host;
    const [line] = await Promise.race([
      once(host.#holder.stdout ?? host.#holder, 'data'),
      once(host.#holder, 'exit'),
    ]);
    if (String(line) !== 'ready\n') throw new Error('the private /etc could not be mounted');
    writeFileSync(join(state, 'systemctl'), systemctl(state), { mode: 0o755 });
    const defaults = {
      '/etc/haproxy/haproxy.cfg': `global\n  stats socket abns@pgkeeper-test-${poolPort}\n  user haproxy\n`,
      '/etc/pgbouncer/pgbouncer.ini': `[databases]\n[pgbouncer]\nlisten_addr = localhost\nlisten_port = ${poolPort}\nunix_socket_dir =\n`,
    };
    const conffiles = Object.entries(defaults).map(([path, text]) => {
      host.write(path, text);
      return ` ${path} ${createHash('md5').update(text).digest('hex')}\n`;
    });
    writeFileSync(
      join(state, 'status'),
      `Package: proxies\nStatus: install ok installed\nVersion: 1\nArchitecture: all\nMaintainer: none\nDescription: none\nConffiles:\n${conffiles.join('')}`,
    );
    for (const name of names) host.systemctl('restart', name);
    host.takeCalls();
    return host;
  }

  /** The command that runs another one on this host. */
  get wrapper(): readonly string[] {
    return ['nsenter', `--mount=/proc/${this.#holder.pid}/ns/mnt`];
  }

  pidOf(name: Name): number {
    return Number(readFileOrEmpty(join(this.state, `${name}.pid`)));
  }

  /** The path by which this process reaches a file of that host. */
  inside(path: string): string {
    return `/proc/${this.#holder.pid}/root${path}`;
  }

  /** Null if it does not exist. */
  read(path: string): string | null {
    return existsSync(this.inside(path)) ? readFileSync(this.inside(path), 'utf8') : null;
  }

  write(path: string, text: string): void {
    mkdirSync(dirname(this.inside(path)), { recursive: true });
    writeFileSync(this.inside(path), text);
  }

  /** Creates one of the files that the stand-in looks for. The result removes it. */
  mark(name: Name, fault: 'missing' | 'deaf' | 'broken'): () => void {
    const path = join(this.state, `${name}.${fault}`);
    writeFileSync(path, '');
    return () => rmSync(path);
  }

  systemctl(...args: readonly string[]): string {
    const command = [`--mount=/proc/${this.#holder.pid}/ns/mnt`, join(this.state, 'systemctl'), ...args];
    return execFileSync('nsenter', command, { encoding: 'utf8' });
  }

  /** The changing calls of systemctl since the last look. */
  takeCalls(): readonly string[] {
    const calls = readFileOrEmpty(join(this.state, 'calls'));
    writeFileSync(join(this.state, 'calls'), '');
    return calls.replaceAll('.service', '').split('\n').slice(0, -1);
  }

  /** Runs as root on the host of the server in `dataDirectory`. */
  async pgkeeper(dataDirectory: string, args: readonly string[], path = program): Promise<Outcome> {
    const env = environment({
      PGDATA: dataDirectory,
      PATH: `${this.state}:${process.env['PATH']}`,
      DPKG_ADMINDIR: this.state,
    });
    const command = [`--mount=/proc/${this.#holder.pid}/ns/mnt`, process.execPath, path, ...args];
    const {
      code = 0,
      stdout,
      stderr,
    } = await promisify(execFile)('nsenter', command, { env }).catch((error) => error);
    return { code, out: stdout, err: stderr };
  }

  logs(): string {
    return names.map((name) => readFileOrEmpty(join(this.state, `${name}.log`)).slice(-600)).join('\n');
  }

  remove(): void {
    for (const name of names) {
      const pid = this.pidOf(name);
      // Each leads a process group, which has HAProxy's workers too.
      if (pid > 0 && readFileOrEmpty(`/proc/${pid}/cmdline`).includes(name)) signalProcess(-pid, 'SIGKILL');
    }
    this.#holder.kill('SIGKILL');
    rmSync(this.state, { recursive: true, force: true });
  }
}
