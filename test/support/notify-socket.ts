/**
 * A stand-in for systemd's notification socket. Node.js has no Unix datagram sockets, so a short Perl script
 * listens. Every Debian system has Perl.
 */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { createInterface } from 'node:readline';
import { until } from '../../src/testbed/until.js';

/** Prints one line per message, with tabs between the assignments. */
const listener = `
  use Socket;
  socket(S, AF_UNIX, SOCK_DGRAM, 0) or die "socket: $!";
  bind(S, sockaddr_un($ARGV[0])) or die "bind: $!";
  chmod 0777, $ARGV[0];
  $| = 1;
  print "LISTENING\\n";
  while (defined recv(S, my $message, 65536, 0)) { $message =~ s/\\n/\\t/g; print "$message\\n" }
`;

export interface Notification {
  /** performance.now() of this process. */
  readonly at: number;
  readonly assignments: readonly string[];
}

/** Why this machine cannot run the listener; null = it can. */
export function whyNoNotifySocket(): string | null {
  if (process.platform !== 'linux') return 'systemd is on Linux only';
  if (spawnSync('perl', ['-MSocket', '-e', '1']).status !== 0)
    return 'the listener needs perl with the Socket module';
  if (spawnSync('systemd-notify', ['--version']).status !== 0)
    return 'no systemd-notify (apt-get install systemd)';
  return null;
}

export class NotifySocket {
  readonly path: string;
  readonly notifications: Notification[] = [];
  readonly #listener: ChildProcess;

  constructor(path: string) {
    this.path = path;
    this.#listener = spawn('perl', ['-e', listener, path], { stdio: ['ignore', 'pipe', 'inherit'] });
    const { stdout } = this.#listener;
    if (stdout === null) throw new Error('the listener has no standard output');
    createInterface({ input: stdout }).on('line', (line) => {
      // systemd-notify sends BARRIER=1 to wait until its message has been read.
      if (line !== 'BARRIER=1')
        this.notifications.push({ at: performance.now(), assignments: line.split('\t') });
    });
  }

  /** Waits for the first notification since `since` that contains `assignment`. */
  async untilSaid(assignment: string, since = 0, timeoutMs = 30_000): Promise<Notification> {
    return until(
      `the service manager receives ${assignment}`,
      () => this.said(assignment, since)[0],
      timeoutMs,
      5,
    );
  }

  /** The notifications with an assignment that starts with `assignment`. */
  said(assignment: string, since = 0): readonly Notification[] {
    return this.notifications.filter(
      ({ at, assignments }) => at >= since && assignments.some((one) => one.startsWith(assignment)),
    );
  }

  end(): void {
    this.#listener.kill('SIGKILL');
  }
}
