/** A release of the Helm chart, handled by a user who has only the role `admin` of its namespace. */
import type { ClusterStatus } from '../../src/cluster/diagnosis/cluster-status.js';
import { until } from '../../src/testbed/until.js';
import { imageName, type Kubernetes } from './kubernetes.js';
import { chart, releasedChart } from './kubernetes-chart.js';
import type { Outcome } from './sandbox.js';

export const namespace = 'shop';

export interface Pod {
  readonly metadata: { readonly name: string; readonly uid: string; readonly deletionTimestamp?: string };
  readonly status: {
    readonly podIP?: string;
    readonly conditions?: readonly { readonly type: string; readonly status: string }[];
    readonly containerStatuses?: readonly { readonly name: string; readonly containerID?: string }[];
  };
}

const isReady = ({ metadata, status }: Pod): boolean =>
  metadata.deletionTimestamp === undefined &&
  (status.conditions ?? []).some(({ type, status }) => type === 'Ready' && status === 'True');

export class Release {
  /** The name of the StatefulSet, of the Secret, and of the Service for writes. */
  readonly name: string;
  readonly kubernetes: Kubernetes;
  readonly #release: string;
  readonly #addresses = new Map<string, string>();
  #values: object = {};
  password = '';

  constructor(kubernetes: Kubernetes, release: string) {
    this.kubernetes = kubernetes;
    this.#release = release;
    this.name = release.includes('pgkeeper') ? release : `${release}-pgkeeper`;
  }

  node(ordinal: number): string {
    return `${this.name}-${ordinal}`;
  }

  kubectl(...args: string[]): Promise<string> {
    return this.kubernetes.box.output('kubectl', ['-n', namespace, ...args]);
  }

  async apply(manifest: object): Promise<void> {
    await this.kubernetes.box.output('kubectl', ['-n', namespace, 'apply', '-f', '-'], {
      input: JSON.stringify(manifest),
    });
  }

  storeSecret(name: string, texts: Readonly<Record<string, string>>): Promise<void> {
    const data = Object.fromEntries(Object.entries(texts).map(([key, text]) => [key, btoa(text)]));
    return this.apply({ apiVersion: 'v1', kind: 'Secret', metadata: { name }, data });
  }

  /** A claim that all pods can mount. */
  async addSharedClaim(name: string): Promise<void> {
    await this.kubernetes.addVolumes(1, 'ReadWriteMany');
    const spec = { accessModes: ['ReadWriteMany'], resources: { requests: { storage: '10Gi' } } };
    await this.apply({ apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata: { name }, spec });
  }

  /** `helm upgrade --reuse-values`, with a --set for each assignment. Returns the notes, and waits for no pod. */
  reuseValues(...assignments: string[]): Promise<string> {
    const flags = ['--reuse-values', ...assignments.flatMap((one) => ['--set', one])];
    return this.kubernetes.box.output('helm', ['-n', namespace, 'upgrade', this.#release, chart, ...flags]);
  }

  /** `changes` replace top-level keys of the values, and stay for later calls if Helm succeeds. */
  async tryHelm(verb: 'install' | 'upgrade', changes: object, ...flags: string[]): Promise<Outcome> {
    const [repository, tag] = imageName().split(':');
    const values = { ...this.#values, ...changes };
    const input = JSON.stringify({
      image: { repository, tag, pullPolicy: 'Never' },
      // The pods of two releases must fit on a host with two cores.
      resources: { requests: { cpu: '150m' } },
      ...values,
      // `sql` is the superuser, which a new cluster admits only by a rule.
      hba: [...((values as { hba?: readonly string[] }).hba ?? []), 'host all postgres all scram-sha-256'],
    });
    const args = ['-n', namespace, verb, this.#release, chart, '-f', '-', ...flags];
    const outcome = await this.kubernetes.box.run('helm', args, { input });
    if (outcome.status === 0) this.#values = values;
    return outcome;
  }

  /** Returns when the release is whole. */
  async helm(verb: 'install' | 'upgrade', changes: object = {}, ...flags: string[]): Promise<void> {
    const { status, stdout, stderr } = await this.tryHelm(verb, changes, ...flags);
    if (status !== 0) throw new Error(`helm ${verb} failed:\n${stdout}${stderr}`);
    await this.#untilDeployed();
  }

  /** Installs the chart of a past release, whose image must be imported. Returns when the release is whole. */
  async installReleased(version: string, values: object): Promise<void> {
    const released = releasedChart(version);
    if (released === null) throw new Error('the git history is missing');
    const args = ['-n', namespace, 'install', this.#release, released, '-f', '-'];
    const input = JSON.stringify({ image: { pullPolicy: 'Never' }, ...values });
    await this.kubernetes.box.output('helm', args, { input });
    await this.#untilDeployed();
  }

  async #untilDeployed(): Promise<void> {
    this.#addresses.clear();
    // With auth.existingSecret, there is no such Secret.
    const format = ['--ignore-not-found', '-o', 'jsonpath={.data.postgres-password}'];
    const encoded = await this.kubectl('get', 'secret', this.name, ...format);
    if (encoded !== '') this.password = Buffer.from(encoded, 'base64').toString();
    await this.untilWhole();
  }

  async uninstall(): Promise<void> {
    await this.kubernetes.box.output('helm', ['-n', namespace, 'uninstall', this.#release]);
    await until('the pods are gone', async () => (await this.pods()).length === 0, 150_000, 1000);
  }

  async pods(component = 'node'): Promise<readonly Pod[]> {
    const labels = `app.kubernetes.io/instance=${this.#release},app.kubernetes.io/component=${component}`;
    return JSON.parse(await this.kubectl('get', 'pods', '-l', labels, '-o', 'json')).items;
  }

  async pod(name: string): Promise<Pod> {
    return JSON.parse(await this.kubectl('get', 'pod', name, '-o', 'json'));
  }

  /** Waits until every pod is of the last revision and ready, and the master holds every node's vote. */
  async untilWhole(): Promise<ClusterStatus> {
    const isWhole = async (): Promise<ClusterStatus | false> => {
      for (const kind of [`statefulset/${this.name}`, `deployment/${this.name}-proxy`])
        await this.kubectl('rollout', 'status', kind, '--timeout=60s');
      const pods = await this.pods();
      if (!pods.every(isReady) || !(await this.pods('proxy')).every(isReady)) return false;
      const status = await this.status();
      const { voters, held } = status.quorum;
      const streams = status.nodes.every(
        ({ role, sync_state }) => role === 'master' || sync_state === 'quorum',
      );
      return voters === pods.length && held === voters && streams && status.sync === 'on' && status;
    };
    try {
      return await until(`${this.name} is whole`, isWhole, 300_000, 2000);
    } catch (error) {
      throw new Error(`${error}\n${await this.logs()}`);
    }
  }

  /** The pods, and the last lines of the containers of a component. */
  async logs(component = 'node'): Promise<string> {
    const flags = [
      '-l',
      `app.kubernetes.io/component=${component}`,
      '--all-containers',
      '--prefix',
      '--tail=40',
    ];
    return (await this.kubectl('get', 'pods')) + (await this.kubectl('logs', ...flags).catch(String));
  }

  exec(node: string, ...command: string[]): Promise<string> {
    return this.kubectl('exec', node, '--', ...command);
  }

  /** As the PodMonitor gets it. */
  async httpToken(): Promise<string> {
    const encoded = await this.kubectl(
      'get',
      'secret',
      `${this.name}-http`,
      '-o',
      'jsonpath={.data.http-token}',
    );
    return Buffer.from(encoded, 'base64').toString();
  }

  async status(): Promise<ClusterStatus> {
    return JSON.parse(await this.exec(this.node(0), 'pgkeeper', 'status', '--json'));
  }

  /** The address of a Service. It is remembered, so that it is known while the API server is down. */
  async address(service = this.name): Promise<string> {
    const address =
      this.#addresses.get(service) ??
      (await this.kubectl('get', 'service', service, '-o', 'jsonpath={.spec.clusterIP}'));
    this.#addresses.set(service, address);
    return address;
  }

  /** Runs psql as postgres on the Service for writes. `conninfo` overrides any of that. */
  async sql(statement: string, conninfo = ''): Promise<string> {
    const target = `host=${await this.address()} user=postgres dbname=postgres connect_timeout=10 ${conninfo}`;
    const options = { environment: { PGPASSWORD: this.password }, timeoutMs: 60_000 };
    return (await this.kubernetes.box.output('psql', ['-XAtqw', target, '-c', statement], options)).trim();
  }

  /** The node to which the Service for writes leads. */
  master(): Promise<string> {
    return this.sql('show pg_keeper.node_name');
  }

  async moveMasterTo(node: string): Promise<void> {
    if ((await this.master()) !== node) await this.exec(node, 'pgkeeper', 'switchover', node);
    await this.untilWhole();
  }

  async switchOver(): Promise<void> {
    await this.moveMasterTo(this.node((await this.master()) === this.node(0) ? 1 : 0));
  }

  /** Waits until pg_keeper.pgbouncer has `count` pools on each of three nodes. */
  async untilPoolsAreListed(count: number): Promise<void> {
    for (const ordinal of [0, 1, 2]) {
      const host = `host=${await this.address(this.node(ordinal))}`;
      const listed = async () => (await this.sql('show pg_keeper.pgbouncer', host)).match(/host=/g) ?? [];
      await until(`${count} pools are listed`, async () => (await listed()).length === count, 60_000, 1000);
    }
  }

  /** The id of the container with a node's server. */
  async container(node: string): Promise<string> {
    const { containerStatuses = [] } = (await this.pod(node)).status;
    return containerStatuses.find(({ name }) => name === 'postgres')?.containerID?.split('//')[1] ?? '';
  }

  /** Drops every packet to and from a node's pod. The result ends that. */
  async silence(node: string): Promise<() => Promise<void>> {
    const container = await this.container(node);
    const tasks = (await this.kubernetes.ctr('tasks', 'list')).split('\n');
    const pid = tasks.find((line) => line.startsWith(container))?.split(/\s+/)[1] ?? '';
    // The pod's network namespace outlasts a restart of the container.
    const network = (await this.kubernetes.box.output('ip', ['netns', 'identify', pid])).trim();
    const nft = async (input: string): Promise<void> => {
      await this.kubernetes.box.output('nsenter', [`--net=/run/netns/${network}`, 'nft', '-f', '-'], {
        input,
      });
    };
    await nft(`table inet silence {
      chain input { type filter hook input priority 0; iifname != lo drop; }
      chain output { type filter hook postrouting priority 0; oifname != lo drop; }
    }\n`);
    return () => nft('delete table inet silence\n');
  }

  /** The node comes back with an empty volume. */
  async deleteVolume(node: string): Promise<void> {
    await this.kubernetes.addVolumes(1);
    await this.kubectl('delete', 'pvc', `data-${node}`, '--wait=false');
    await this.kubectl('delete', 'pod', node);
  }

  /** All nodes come back with empty volumes. They stop first, so that no new pod sees the data of an old one. */
  async deleteAllVolumes(): Promise<void> {
    const nodes = (await this.pods()).map(({ metadata }) => metadata.name);
    await this.kubectl('scale', `statefulset/${this.name}`, '--replicas=0');
    await until('the pods are gone', async () => (await this.pods()).length === 0, 150_000, 1000);
    await this.kubectl('delete', 'pvc', ...nodes.map((node) => `data-${node}`));
    await this.kubernetes.addVolumes(nodes.length);
    await this.kubectl('scale', `statefulset/${this.name}`, `--replicas=${nodes.length}`);
  }
}
