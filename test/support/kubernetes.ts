/**
 * A Kubernetes with one node and a real kubelet. It runs only in a sandbox, because the kubelet would change the
 * machine's kernel settings.
 */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '../../src/testbed/until.js';
import {
  commandLines,
  type Program,
  podNetwork,
  serviceNetwork,
  writeConfiguration,
} from './kubernetes-programs.js';
import { type Daemon, type RunOptions, Sandbox, sandboxAddress } from './sandbox.js';

function variable(name: string): string {
  const value = process.env[name];
  assert.ok(value, `${name} is not set. Run this file with: npm run containers -- kubernetes`);
  return value;
}

export const imageName = (): string => variable('PGKEEPER_CONTAINERS_IMAGE_NAME');

/** The user whose only right is the role `admin` in the namespaces of `addNamespace`. */
const developer = 'developer';

export class Kubernetes {
  readonly box: Sandbox;
  readonly #daemons = new Map<Program, Daemon>();

  constructor(box: Sandbox) {
    this.box = box;
  }

  static async start(): Promise<Kubernetes> {
    const box = await Sandbox.start({ path: [variable('PGKEEPER_CONTAINERS_KUBERNETES_BIN')] });
    const kubernetes = new Kubernetes(box);
    await kubernetes.#boot();
    return kubernetes;
  }

  async #boot(): Promise<void> {
    const { box } = this;
    const tokens = { root: randomBytes(16).toString('hex'), [developer]: randomBytes(16).toString('hex') };
    writeConfiguration(box.folder, tokens);
    box.environment['KUBECONFIG'] = join(box.folder, `${developer}.conf`);
    // The kernel routes a packet before kube-proxy's rules change its address.
    await box.output('ip', ['route', 'add', serviceNetwork, 'dev', 'lo', 'src', sandboxAddress]);
    await box.output('ip', ['route', 'add', 'blackhole', podNetwork]);
    for (const program of ['containerd', 'etcd', 'kube-apiserver'] as const) this.startProgram(program);
    await until('containerd answers', () => this.ctr('version'));
    await this.#importImages();
    await this.untilApiAnswers();
    for (const program of ['kube-controller-manager', 'kube-scheduler', 'kubelet', 'coredns'] as const)
      this.startProgram(program);
    const isReady = ['wait', 'node/node1', '--for=condition=Ready', '--timeout=5s'];
    await until('the node is ready', () => this.asRoot(isReady), 120_000);
    this.startProgram('kube-proxy');
  }

  /** The image that holds a pod's namespaces is made of one static program that only waits. */
  async #importImages(): Promise<void> {
    const script = `mkdir "$0/pause"; cd "$0/pause"
      tar -cf layer.tar -C /usr/bin catatonit
      printf '{"architecture":"%s","os":"linux","config":{"Entrypoint":["/catatonit","-P"]},
        "rootfs":{"type":"layers","diff_ids":["sha256:%s"]}}' \
        "$(dpkg --print-architecture)" "$(sha256sum layer.tar | cut -c1-64)" >config.json
      echo '[{"Config":"config.json","RepoTags":["localhost/pause:1"],"Layers":["layer.tar"]}]' >manifest.json
      tar -cf ../pause.tar *`;
    await this.box.output('sh', ['-ec', script, this.box.folder]);
    for (const archive of [join(this.box.folder, 'pause.tar'), variable('PGKEEPER_CONTAINERS_IMAGE')])
      await this.ctr('images', 'import', archive);
  }

  /** Its name is localhost/pgkeeper:RELEASE. */
  async importReleasedImage(release: string): Promise<void> {
    await this.ctr('images', 'import', JSON.parse(variable('PGKEEPER_CONTAINERS_RELEASED_IMAGES'))[release]);
  }

  /** The body of an HTTP answer inside the sandbox. */
  get(url: string, token = ''): Promise<string> {
    return this.box.output(process.execPath, [
      '-e',
      "fetch(process.argv[1], { headers: { authorization: 'Bearer ' + process.argv[2] } }).then((r) => r.text()).then(console.log)",
      url,
      token,
    ]);
  }

  startProgram(program: Program): void {
    this.#daemons.set(program, this.box.daemon(program, program, commandLines(this.box.folder)[program]));
  }

  async killProgram(program: Program): Promise<void> {
    await this.#daemons.get(program)?.signal('SIGKILL');
  }

  async untilApiAnswers(): Promise<void> {
    await until('the API server answers', () => this.asRoot(['get', '--raw', '/readyz']), 120_000);
  }

  /** containerd's client. It works without the API server. */
  ctr(...args: string[]): Promise<string> {
    return this.box.output('ctr', ['--namespace', 'k8s.io', ...args]);
  }

  /** kubectl as the administrator of the whole cluster. Only the setup may use it. */
  asRoot(args: readonly string[], options?: RunOptions): Promise<string> {
    return this.box.output('kubectl', ['--kubeconfig', join(this.box.folder, 'root.conf'), ...args], options);
  }

  /** The namespace admits only pods that meet the strictest of the Pod Security Standards. */
  async addNamespace(name: string): Promise<void> {
    await this.asRoot(['create', 'namespace', name]);
    await this.asRoot(['label', 'namespace', name, 'pod-security.kubernetes.io/enforce=restricted']);
    await this.asRoot([
      '-n',
      name,
      'create',
      'rolebinding',
      'admin',
      '--clusterrole=admin',
      `--user=${developer}`,
    ]);
    await until('the namespace has its account', () =>
      this.asRoot(['-n', name, 'get', 'serviceaccount/default']),
    );
  }

  /** Empty volumes for the next claims. They are of the type `local`, to which the kubelet applies fsGroup. */
  async addVolumes(count: number, accessMode = 'ReadWriteOnce', storageClassName = ''): Promise<void> {
    const here = { key: 'kubernetes.io/hostname', operator: 'In', values: ['node1'] };
    const items = Array.from({ length: count }, () => {
      const name = `volume-${randomBytes(4).toString('hex')}`;
      const path = join(this.box.folder, name);
      mkdirSync(path);
      const nodeAffinity = { required: { nodeSelectorTerms: [{ matchExpressions: [here] }] } };
      const spec = {
        capacity: { storage: '10Gi' },
        accessModes: [accessMode],
        storageClassName,
        local: { path },
        nodeAffinity,
      };
      return { apiVersion: 'v1', kind: 'PersistentVolume', metadata: { name }, spec };
    });
    const input = JSON.stringify({ apiVersion: 'v1', kind: 'List', items });
    await this.asRoot(['create', '-f', '-'], { input });
  }
}
