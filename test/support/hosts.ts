/**
 * Several hosts on one machine. Each is a network namespace on a bridge that this process can also reach. To
 * cut a link in one direction, the sender gets a wrong MAC address for the receiver, so its packets are
 * silently dropped. A link can also be refused by a firewall, lose its route, or become slow and lossy.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, readdirSync, writeFileSync } from 'node:fs';
import { SlowLink, type WireQuality } from './slow-link.js';

export interface Place {
  readonly host: string;
  readonly port: number;
  readonly namespace: string;
}

export type Direction = 'input' | 'output' | 'both';

/** Why this machine cannot create hosts; null = it can. */
export function whyNoHosts(): string | null {
  if (process.platform !== 'linux') return 'network namespaces need Linux';
  if (process.getuid?.() !== 0) return 'network namespaces need root';
  const probe = `pgk${process.pid}probe`;
  try {
    execFileSync('ip', ['netns', 'add', probe], { stdio: 'pipe' });
    execFileSync('ip', ['netns', 'del', probe], { stdio: 'pipe' });
    return existsSync('/usr/bin/setpriv') ? null : 'setpriv (util-linux) is missing';
  } catch (error) {
    return `network namespaces cannot be created here: ${error instanceof Error ? error.message.trim() : String(error)}`;
  }
}

/** Why this machine cannot run the firewall; null = it can. */
export function whyNoFirewall(): string | null {
  return spawnSync('nft', ['--version']).status === 0
    ? null
    : 'refusing connections needs nft (apt-get install nftables)';
}

function ip(...args: readonly string[]): void {
  execFileSync('ip', [...args], { stdio: 'pipe' });
}

const nowhere = '02:00:00:00:00:fe';
const table = 'pgkeeper_test';
let made = 0;

/** Removes the namespaces and bridges of killed runs. Their names contain the pid of their creator. */
function removeLeftovers(): void {
  const isDead = (pid: string | undefined) => pid !== undefined && !existsSync(`/proc/${pid}`);
  const namespaces = existsSync('/run/netns') ? readdirSync('/run/netns') : [];
  for (const name of namespaces)
    if (isDead(/^pgk(\d+)x\d+-/.exec(name)?.[1])) quietly(() => ip('netns', 'del', name));
  for (const name of readdirSync('/sys/class/net'))
    if (isDead(/^pkb(\d+)x/.exec(name)?.[1])) quietly(() => ip('link', 'del', name));
}

/** Other test files may have hosts at the same time. Each process starts its search elsewhere. */
function freeSubnet(): string {
  const taken = execFileSync('ip', ['-o', '-4', 'addr'], { encoding: 'utf8' });
  const subnets = Array.from({ length: 250 }, (_, i) => `10.213.${(process.pid + made + i) % 250}`);
  const free = subnets.find((subnet) => !taken.includes(` ${subnet}.`));
  if (free === undefined) throw new Error('every subnet of 10.213.0.0/16 is in use');
  return free;
}

export class Hosts {
  readonly #id = `${process.pid}x${made++}`;
  readonly names: readonly string[];
  #chosenSubnet: string | null = null;
  readonly #slow = new Map<string, SlowLink>();
  /** The link of each zone to the main bridge, and the devices that it needs. */
  readonly #zones: { readonly link: SlowLink; readonly devices: readonly string[] }[] = [];

  constructor(names: readonly string[]) {
    this.names = names;
  }

  create(): void {
    removeLeftovers();
    ip('link', 'add', this.#bridge, 'type', 'bridge');
    ip('addr', 'add', `${this.#subnet}.254/24`, 'dev', this.#bridge);
    ip('link', 'set', this.#bridge, 'up');
    for (const name of this.names) {
      const inside = this.#namespace(name);
      const outside = this.#outside(name);
      ip('netns', 'add', inside);
      ip('link', 'add', outside, 'type', 'veth', 'peer', 'name', 'eth0', 'netns', inside);
      ip('link', 'set', outside, 'master', this.#bridge, 'up');
      this.#in(name, 'addr', 'add', `${this.#address(name)}/24`, 'dev', 'eth0');
      this.#in(name, 'link', 'set', 'eth0', 'up');
      this.#in(name, 'link', 'set', 'lo', 'up');
    }
  }

  remove(): void {
    this.#slow.forEach((link, name) => {
      this.#straighten(name, link);
    });
    for (const { link, devices } of this.#zones.splice(0)) {
      link.end();
      for (const device of devices) quietly(() => ip('link', 'del', device));
    }
    for (const name of this.names) quietly(() => ip('netns', 'del', this.#namespace(name)));
    quietly(() => ip('link', 'del', this.#bridge));
  }

  placeOf(name: string): Place {
    return { host: this.#address(name), port: 5432, namespace: this.#namespace(name) };
  }

  /** Drops all packets from `from` to `to`. The other direction stays open. */
  cutOneWay(from: string, to: string): void {
    this.#in(
      from,
      'neigh',
      'replace',
      this.#address(to),
      'lladdr',
      nowhere,
      'dev',
      'eth0',
      'nud',
      'permanent',
    );
  }

  cut(a: string, b: string): void {
    this.cutOneWay(a, b);
    this.cutOneWay(b, a);
  }

  /** Ends one `cut`. It is much faster than `heal`, so the cut has a known length. */
  endCut(a: string, b: string): void {
    this.#in(a, 'neigh', 'del', this.#address(b), 'dev', 'eth0');
    this.#in(b, 'neigh', 'del', this.#address(a), 'dev', 'eth0');
  }

  /** Takes a host off the network, also for this process. Programs on the host still reach each other. */
  unplug(name: string): void {
    ip('link', 'set', this.#outside(name), 'down');
  }

  plug(name: string): void {
    ip('link', 'set', this.#outside(name), 'up');
  }

  /**
   * Makes an unplugged host forget its TCP connections, as a boot does, so that no peer learns of their end. A
   * kernel without SOCK_DESTROY keeps them, and closes them when the host is plugged in.
   */
  forgetConnections(name: string): void {
    quietly(() => ip('netns', 'exec', this.#namespace(name), 'ss', '--kill', '--tcp'));
  }

  /** Cuts a host off from all other hosts. This process can still reach it. */
  isolate(name: string, how: (a: string, b: string) => void = (a, b) => this.cut(a, b)): void {
    for (const other of this.names) if (other !== name) how(name, other);
  }

  /**
   * Makes two hosts refuse each other: their firewalls answer every TCP packet, except a reset, with a reset.
   */
  refuse(a: string, b: string): void {
    for (const [here, there] of [
      [a, b],
      [b, a],
    ] as const) {
      const from = `ip saddr ${this.#address(there)}`;
      this.#firewall(
        here,
        `table ip ${table} {
  chain input {
    type filter hook input priority 0
    ${from} tcp flags & rst == rst accept
    ${from} meta l4proto tcp reject with tcp reset
  }
}`,
      );
    }
  }

  /**
   * Drops the packets of a host's present TCP connections with these client ports, as a firewall does that has
   * forgotten them. New connections work.
   */
  dropConnections(name: string, clientPorts: readonly number[], direction: Direction = 'both'): void {
    const ports = `{ ${clientPorts.join(', ')} }`;
    const chain = (hook: string): string => `chain forgotten_${hook} {
    type filter hook ${hook} priority 0
    tcp sport ${ports} drop
    tcp dport ${ports} drop
  }`;
    const hooks = direction === 'both' ? ['input', 'output'] : [direction];
    this.#firewall(name, `table ip ${table} {\n  ${hooks.map(chain).join('\n  ')}\n}`);
  }

  /** Drops a host's TCP packets to and from the other hosts, except those of the connections with these client ports. */
  dropAllBut(name: string, clientPorts: readonly number[]): void {
    const others = this.names.flatMap((other) => (other === name ? [] : this.#address(other))).join(', ');
    const rule = `ip saddr { ${others} } tcp sport != { ${clientPorts.join(', ')} } drop`;
    const back = rule.replace('saddr', 'daddr').replace('sport', 'dport');
    const chain = (hook: string, text: string) =>
      `chain only_${hook} { type filter hook ${hook} priority 0; ${text}; }`;
    this.#firewall(name, `table ip ${table} {\n${chain('input', rule)}\n${chain('output', back)}\n}`);
  }

  /** Limits the rate at which a host sends to one client port, or (null) to all. `work` runs under that limit. */
  async whileThrottled(
    name: string,
    clientPort: number | null,
    rate: string,
    work: () => Promise<void>,
  ): Promise<void> {
    const tc = (args: string): void => ip('netns', 'exec', this.#namespace(name), 'tc', ...args.split(' '));
    tc('qdisc add dev eth0 root handle 1: htb');
    try {
      tc(`class add dev eth0 parent 1: classid 1:4 htb rate ${rate}`);
      tc(
        `filter add dev eth0 parent 1: protocol ip u32 match ip dport ${clientPort === null ? '0 0' : `${clientPort} 0xffff`} flowid 1:4`,
      );
      await work();
    } finally {
      tc('qdisc del dev eth0 root');
    }
  }

  /**
   * Removes the route between two hosts. New connections fail at once (unreachable: EHOSTUNREACH; prohibit:
   * EACCES, as with a local filter). Existing connections go silent.
   */
  withoutRoute(a: string, b: string, kind: 'unreachable' | 'prohibit'): void {
    this.#in(a, 'route', 'replace', kind, `${this.#address(b)}/32`);
    this.#in(b, 'route', 'replace', kind, `${this.#address(a)}/32`);
  }

  /** Degrades the link between one host and all others, including this process. Replaces an earlier quality. */
  async slow(name: string, quality: WireQuality): Promise<void> {
    const earlier = this.#slow.get(name);
    if (earlier === undefined) this.#insertWire(name);
    else earlier.end();
    this.#slow.set(name, await SlowLink.join(this.#outside(name), this.#wire(name)[0], quality));
  }

  #insertWire(name: string): void {
    const [near, far] = this.#wire(name);
    ip('link', 'add', near, 'type', 'veth', 'peer', 'name', far);
    ip('link', 'set', this.#outside(name), 'nomaster');
    // Both devices belong to the slow link, so this machine must not answer ARP requests for its own address
    // there.
    for (const device of [near, this.#outside(name)])
      writeFileSync(`/proc/sys/net/ipv4/conf/${device}/arp_ignore`, '8');
    ip('link', 'set', near, 'up');
    ip('link', 'set', far, 'master', this.#bridge, 'up');
  }

  /** Moves hosts to a bridge of their own, behind one slow link. `heal` keeps that. Do not call `slow` for them. */
  async makeZone(names: readonly string[], quality: WireQuality): Promise<void> {
    const [bridge = '', ...ends] = [...'zpqrs'].map(
      (letter) => `${this.#bridge}${letter}${this.#zones.length}`,
    );
    const [inner = '', innerPort = '', outer = '', outerPort = ''] = ends;
    ip('link', 'add', bridge, 'type', 'bridge');
    ip('link', 'add', inner, 'type', 'veth', 'peer', 'name', innerPort);
    ip('link', 'add', outer, 'type', 'veth', 'peer', 'name', outerPort);
    for (const device of [bridge, inner, outer]) {
      writeFileSync(`/proc/sys/net/ipv4/conf/${device}/arp_ignore`, '8');
      ip('link', 'set', device, 'up');
    }
    ip('link', 'set', outerPort, 'master', this.#bridge, 'up');
    for (const port of [innerPort, ...names.map((name) => this.#outside(name))])
      ip('link', 'set', port, 'master', bridge, 'up');
    this.#zones.push({ link: await SlowLink.join(inner, outer, quality), devices: [bridge, inner, outer] });
  }

  /** Hosts of different groups do not reach each other. */
  split(...groups: readonly (readonly string[])[]): void {
    groups.forEach((group, i) => {
      for (const other of groups.slice(i + 1).flat()) for (const name of group) this.cut(name, other);
    });
  }

  heal(): void {
    this.#slow.forEach((link, name) => {
      this.#straighten(name, link);
    });
    for (const from of this.names) {
      this.plug(from);
      this.#firewall(from, `table ip ${table}; delete table ip ${table}`);
      for (const kind of ['unreachable', 'prohibit'])
        quietly(() => this.#in(from, 'route', 'flush', 'type', kind));
      for (const to of this.names) {
        if (from !== to) quietly(() => this.#in(from, 'neigh', 'del', this.#address(to), 'dev', 'eth0'));
      }
    }
  }

  #straighten(name: string, link: SlowLink): void {
    link.end();
    this.#slow.delete(name);
    quietly(() => ip('link', 'del', this.#wire(name)[0]));
    quietly(() => ip('link', 'set', this.#outside(name), 'master', this.#bridge));
  }

  #firewall(name: string, rules: string): void {
    if (whyNoFirewall() !== null) return;
    execFileSync('ip', ['netns', 'exec', this.#namespace(name), 'nft', rules], { stdio: 'pipe' });
  }

  /** The names of the veth pair that is inserted for a slow link. */
  #wire(name: string): readonly [string, string] {
    return [`pw${this.#id}${name}`.slice(0, 15), `px${this.#id}${name}`.slice(0, 15)];
  }

  #outside(name: string): string {
    return `pk${this.#id}${name}`.slice(0, 15);
  }

  get #subnet(): string {
    this.#chosenSubnet ??= freeSubnet();
    return this.#chosenSubnet;
  }

  get #bridge(): string {
    return `pkb${this.#id}`.slice(0, 15);
  }

  #namespace(name: string): string {
    return `pgk${this.#id}-${name}`;
  }

  #address(name: string): string {
    return `${this.#subnet}.${this.names.indexOf(name) + 1}`;
  }

  #in(name: string, ...args: readonly string[]): void {
    ip('-n', this.#namespace(name), ...args);
  }
}

function quietly(action: () => void): void {
  try {
    action();
  } catch {
    // There is nothing to remove.
  }
}
