/** What Helm renders from the chart's values. test/containers has all that needs an API server. */

import assert from 'node:assert/strict';
import { cpSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { sessionsPerPool } from '../../../src/proxy/files/pool-limits.js';
import { misspeltVariables } from '../../../src/settings/misspellings.js';
import {
  chart,
  RenderedChart,
  releasedChart,
  temporaryFolder,
  whyNoHelm,
} from '../../support/kubernetes-chart.js';
import { skipLoudly } from '../../support/skip.js';

const backup = 'backup: {enabled: true, existingClaim: backups}\n';
const allContainers = `${backup}tls: {existingSecret: tls}\nauth: {existingSecret: passwords}\n`;
const settingsOf = (values: string): string => new RenderedChart(values).file('postgresql.conf');

describe('the values of the chart', { skip: whyNoHelm() }, () => {
  test("only a new release gets pgBackRest's recommended options", () => {
    const options = (values: string, ...flags: string[]) =>
      new RenderedChart(values, flags)
        .file('pgbackrest.conf')
        .match(/^(compress|repo1-b).*/gm)
        ?.join();
    assert.equal(options(backup), 'compress-type=zst,repo1-bundle=y');
    assert.equal(options(backup, '--is-upgrade'), 'compress-type=lz4');
    assert.equal(options('backup: {options: {repo1-bundle: n, compress-type: null}}'), 'repo1-bundle=n');
  });

  test('only a new release without a retention keeps 14 days', () => {
    const retention = (values: string, ...flags: string[]) =>
      new RenderedChart(values, flags)
        .file('pgbackrest.conf')
        .match(/(?<=repo1-retention-).*/g)
        ?.join();
    assert.equal(retention(backup), 'full=14,full-type=time');
    assert.equal(retention(backup, '--is-upgrade'), 'full=2');
    assert.equal(retention('backup: {options: {repo1-retention-full: 4}}'), 'full=4');
    assert.equal(retention('backup: {options: {repo1-retention-full: null}}'), undefined);
    assert.equal(retention('env: [{name: PGBACKREST_REPO1_RETENTION_FULL, value: 4}]'), undefined);
    assert.equal(retention('backup: {existingSecret: keys}'), 'full=14,full-type=time');
  });

  test('one switch leaves the ids of all pods to OpenShift', () => {
    const contexts = (values: string): string[] => [
      ...new Set(
        new RenderedChart(values).pods.map(({ spec }) => Object.keys(spec['securityContext'] ?? {}).join()),
      ),
    ];
    assert.deepEqual(contexts('{openShift: true, pooler: {enabled: true}}'), [
      'fsGroupChangePolicy,runAsNonRoot,seccompProfile',
    ]);
    assert.match(contexts('{}').join(), /^fsGroup,.*runAsGroup,.*runAsUser/);
  });

  test("the manual's pager reaches the settings with its variables", () => {
    const manual = readFileSync(join(chart, '../../../docs/kubernetes.md'), 'utf8');
    const [, values = ''] = /## Send alerts.*?```yaml\n(.*?)```/s.exec(manual) ?? [];
    assert.match(
      settingsOf(values),
      /event_command = 'echo "url = ALERT_URL" \| curl .*"\$PGKEEPER_EVENT: \$PGKEEPER_SENTENCE" -K -'/,
    );
  });

  test('the nodes and the PodMonitor take the HTTP token from one Secret', () => {
    for (const [given, secret] of [
      ["''", 'db-pgkeeper-http'],
      ['mine', 'mine'],
    ]) {
      const rendered = new RenderedChart(`metrics: {existingSecret: ${given}, podMonitor: {enabled: true}}`);
      const textOf = (kind: string): string => JSON.stringify(rendered.manifest(kind));
      assert.ok(textOf('PodMonitor').includes(`"credentials":{"key":"http-token","name":"${secret}"}`));
      assert.ok(textOf('StatefulSet').includes(`"optional":true,"secretName":"${secret}"`));
      assert.equal(
        rendered.variables('postgres')['PGKEEPER_HTTP_TOKEN_SOURCE'],
        '/etc/pgkeeper/http/http-token',
      );
      assert.equal(
        rendered.manifests.some(({ metadata }) => metadata.name === 'db-pgkeeper-http'),
        given !== 'mine',
      );
    }
    for (const values of ['image: {tag: 0.9.0}', 'auth: {existingSecret: passwords}'])
      assert.equal(new RenderedChart(values).variables('postgres')['PGKEEPER_HTTP_TOKEN_SOURCE'], undefined);
  });

  test('wrong values are refused, with the reason', () => {
    for (const [values, reason] of [
      ['replicas: 2', /replicas/],
      ['replica: 5', /replica/],
      ['settings: {work_mem: "1MB\\nfsync = off"}', /work_mem/],
      ['settings: {shop: {motto: ["a\\nfsync = off"]}}', /motto/],
      ['settings: {port: 5433}', /The chart sets port itself/],
      ['settings: {pg_keeper: {http_cert_file: x}}', /The chart sets pg_keeper.http_cert_file itself/],
      ['settings: {shared_buffers: 2Gi}', /settings.shared_buffers: .* Write 2GB/],
      ['persistence: {size: 100}', /100 bytes. Give a size with its unit/],
      ['persistence: {size: 10GB}', /size/],
      ['access: closed', /access/],
      ['{access: restricted, image: {tag: 0.9.0}}', /Change image.tag/],
      ['tls: {required: true}', /Set tls.existingSecret/],
      ['tls: {verifyNodes: true}', /Set tls.existingSecret/],
      ['image: {tag: 0.8.0}', /needs an image of pgkeeper 0.9.0 or later/],
      ['pooler: {settings: {pool_mode: session}}', /The chart sets pool_mode itself/],
      ['backup: {enabled: true}', /need a repository/],
      ['backup: {options: {repo1-cipher-pass: x}}', /PGBACKREST_REPO1_CIPHER_PASS/],
      [`${backup}restore: {stanza: db-pgkeeper}`, /would archive into the stanza that it restores from/],
      ['service: {loadBalancerSourceRanges: [10.0.0.0/8]}', /Set service.type=LoadBalancer/],
      ['serviceAccount: {annotations: {a: b}}', /Set serviceAccount.create=true/],
      ['extraVolumes: [{name: data, emptyDir: {}}]', /has a volume called data/],
      ['extraVolumeMounts: [{name: ca, mountPath: /ca}]', /Add it to extraVolumes/],
    ] as const)
      assert.throws(() => new RenderedChart(values), reason, values);
  });

  test('createCluster false refuses a restore, but not the upgrade of a restored release', () => {
    const values = `${backup}createCluster: false\nrestore: {stanza: production}`;
    assert.throws(() => new RenderedChart(values), /To restore, set createCluster=true/);
    assert.equal(
      new RenderedChart(values, ['--is-upgrade']).variables('postgres')['PGKEEPER_NO_CREATE'],
      '1',
    );
  });

  test('only an installation or a new startEmpty asks for an empty cluster', () => {
    const jobsOf = (values: string, ...flags: readonly string[]): readonly string[] =>
      new RenderedChart(values, flags).manifests
        .map(({ metadata }) => metadata.name)
        .filter((name) => name.startsWith('db-pgkeeper-create-'));
    assert.equal(jobsOf('').length, 1);
    assert.deepEqual(jobsOf('', '--is-upgrade'), []);
    assert.deepEqual(jobsOf('createCluster: false'), []);
    assert.deepEqual(jobsOf(`${backup}restore: {stanza: production}`), []);
    const again = ['2027-01-09', '2'].flatMap((value) => jobsOf(`startEmpty: ${value}`, '--is-upgrade'));
    assert.equal(new Set([...jobsOf(''), ...again]).size, 3);
  });

  test('a new release gets a NetworkPolicy, and an upgrade gets one only on request', () => {
    const hasPolicy = (values: string, ...flags: readonly string[]): boolean =>
      new RenderedChart(values, flags).manifests.some(({ kind }) => kind === 'NetworkPolicy');
    assert.equal(hasPolicy('', '--is-upgrade'), false);
    assert.equal(hasPolicy('access: restricted', '--is-upgrade'), true);
    for (const values of ['access: open', 'createCluster: false', 'networkPolicy: {enabled: false}'])
      assert.equal(hasPolicy(values), false, values);
    const rendered = new RenderedChart('networkPolicy: {serversFrom: [{ipBlock: {cidr: 10.1.0.0/16}}]}');
    const own = { 'app.kubernetes.io/instance': 'db', 'app.kubernetes.io/name': 'pgkeeper' };
    assert.deepEqual(rendered.manifest('NetworkPolicy').spec?.['ingress'], [
      { from: [{ podSelector: { matchLabels: own } }] },
      { from: [{ ipBlock: { cidr: '10.1.0.0/16' } }], ports: [{ port: 5432 }] },
      { ports: [{ port: 8008 }] },
    ]);
    for (const { metadata } of rendered.pods)
      assert.deepEqual({ ...metadata.labels, ...own }, metadata.labels);
  });

  test('the nodes learn the addresses of the proxies, and the certificates get the names of the Services', () => {
    const rendered = new RenderedChart('{pooler: {enabled: true}, tls: {names: [db.example]}}', [
      '-n',
      'shop',
    ]);
    const variables = rendered.variables('postgres');
    assert.equal(variables['PGKEEPER_ACCESS'], '');
    assert.equal(variables['PGKEEPER_SET'], 'ssl_cert_file=pgkeeper.server.pem');
    assert.equal(variables['PGKEEPER_PROXIES'], 'db-pgkeeper-proxy-pods,db-pgkeeper-pool-pods');
    for (const suffix of ['-proxy-pods', '-pool-pods'])
      assert.equal(rendered.manifest('Service', suffix).spec?.['clusterIP'], 'None');
    assert.match(
      variables['PGKEEPER_TLS_NAMES'] ?? '',
      /^db-pgkeeper,.*,db-pgkeeper-read.shop.svc,.*,db.example$/,
    );
    assert.match(rendered.variables('pgbouncer')['POOL_TLS_NAMES'] ?? '', /^db-pgkeeper-pool,.*,db.example$/);
  });

  test('values need no quotes', () => {
    const rendered = new RenderedChart(`
      image: {tag: 18}
      imagePullSecrets: [registry]
      auth: {database: 2026}
      podLabels: {team: 20260301, audited: true}
      podAnnotations: {prometheus.io/port: 9187}
      nodeSelector: {database: true}
      tolerations: [{key: database, value: true, tolerationSeconds: 5}]
      service: {annotations: {internal: true}}
      env: [{name: RETRIES, value: 0}]
      hba: |
        host a all all reject
        host b all all reject
      settings: {shared_preload_libraries: [a, b], work_mem: null, pg_keeper: {auto_rejoin: off}}
      restore:
        stanza: 20260301
        targetTime: 2026-03-01 12:00:00+01
      backup:
        enabled: yes
        at: 2:30
        existingClaim: 1
        options: {log-level-console: off, repo1-bundle: y, delta: n}`);
    assert.equal(rendered.container('postgres').image, 'localhost/pgkeeper:18');
    for (const { metadata, spec } of rendered.pods) {
      assert.deepEqual([metadata.labels['team'], metadata.labels['audited']], ['20260301', 'true']);
      assert.equal(metadata.annotations['prometheus.io/port'], '9187');
      assert.deepEqual(spec['nodeSelector'], { database: 'true' });
      assert.deepEqual(spec['tolerations'], [{ key: 'database', value: 'true', tolerationSeconds: 5 }]);
      assert.deepEqual(spec['imagePullSecrets'], [{ name: 'registry' }]);
    }
    assert.deepEqual(rendered.manifest('Service').metadata.annotations, { internal: 'true' });
    const { RETRIES, PGKEEPER_TARGET_TIME, PGKEEPER_FROM_BACKUP = '' } = rendered.variables('postgres');
    assert.deepEqual([RETRIES, PGKEEPER_TARGET_TIME], ['0', '2026-03-01 12:00:00+01']);
    assert.match(PGKEEPER_FROM_BACKUP, /--stanza=20260301 /);
    assert.match(rendered.file('postgresql.conf'), /backup_at = '2:30'/);
    assert.match(rendered.file('pg_hba.conf'), /^host a .*\nhost b /m);
    assert.match(rendered.file('postgresql.conf'), /pg_keeper.auto_rejoin = 'off'.*libraries = 'a, b'\n$/s);
    assert.match(rendered.file('pgbackrest.conf'), /delta=n\n.*log-level-console=off\n.*repo1-bundle=y\n/s);
  });

  test('every map and list may be left empty', () => {
    const keys = readFileSync(join(chart, 'values.yaml'), 'utf8').match(/^\w+:(?=$| \{\}| \[\])/gm) ?? [];
    const [empty, usual] = [new RenderedChart(keys.join('\n')), new RenderedChart('')];
    assert.deepEqual(empty.variables('postgres'), usual.variables('postgres'));
    assert.equal(empty.container('postgres').image, usual.container('postgres').image);
    assert.equal(empty.file('haproxy.cfg'), usual.file('haproxy.cfg'));
    const claims = (one: RenderedChart): unknown =>
      one.manifest('StatefulSet').spec?.['volumeClaimTemplates'];
    assert.deepEqual(claims(empty), claims(usual));
  });

  test('the limit of the slots follows the volume', () => {
    const rendered = new RenderedChart('persistence: {size: 1.5Ti}');
    assert.doesNotMatch(rendered.file('postgresql.conf'), /max_slot_wal_keep_size/);
    assert.equal(rendered.variables('postgres')['PGKEEPER_SLOT_SHARE'], '25');
  });

  test('backups get no second schedule', () => {
    const own = 'settings: {pg_keeper.backup_command: my-backup}';
    assert.match(settingsOf(own), /backup_command = 'my-backup'/);
    assert.doesNotMatch(settingsOf(backup), /backup_command/);
    const schedule = 'backup: {enabled: true, existingClaim: b, every: 90m, fullEvery: 2w}';
    assert.match(settingsOf(schedule), /backup_every = '90min'\n.*backup_full_every = '14d'/);
    assert.throws(() => settingsOf(schedule.replace('2w', '53w')), /backup.fullEvery is longer than/);
    assert.throws(() => settingsOf(backup + own), /schedules the backups already/);
  });

  test('backups bring an archive_timeout, which a setting overrides', () => {
    const timeouts = (values: string): unknown => settingsOf(values).match(/^archive_timeout.*/gim);
    assert.equal(timeouts(''), null);
    assert.deepEqual(timeouts(backup), ["archive_timeout = '4min'"]);
    assert.deepEqual(timeouts(`${backup}settings: {Archive_Timeout: 0}`), ["Archive_Timeout = '0'"]);
  });

  test('every pod takes labels, annotations and an account, and every container takes resources', () => {
    const limits = 'resources: {limits: {memory: 1Gi}}';
    const rendered = new RenderedChart(`
      ${limits}
      backup: {enabled: true, existingClaim: backups, ${limits}}
      tls: {existingSecret: tls, ${limits}}
      proxy: {${limits}}
      pooler: {enabled: true, ${limits}}
      image: {tag: 18}
      hook: {${limits}, podAnnotations: {inject: false}}
      serviceAccount: {name: shop}
      podLabels: {team: a, app.kubernetes.io/component: database}
      podAnnotations: {inject: true}`);
    assert.deepEqual(
      rendered.pods.map(({ metadata: { labels, annotations }, spec }) =>
        [
          labels['app.kubernetes.io/component'],
          labels['team'],
          annotations['inject'],
          spec['serviceAccountName'],
        ].join(' '),
      ),
      [
        'proxy a true shop',
        'node a true shop',
        'pool a true shop',
        'hook a false shop',
        'hook a false shop',
        'hook a false shop',
      ],
    );
    for (const { name, resources } of rendered.containers)
      assert.deepEqual(resources.limits, { memory: '1Gi' }, name);
  });

  test('the hook has a deadline, needs no Secret, and has a limit if the nodes have one', () => {
    const rendered = new RenderedChart(
      `${allContainers}image: {tag: 18}\nresources: {limits: {memory: 8Gi}}`,
    );
    assert.equal(rendered.manifest('Job', '-pre-upgrade').spec?.['activeDeadlineSeconds'], 280);
    const { env = [], resources } = rendered.container('check');
    assert.deepEqual(
      env.flatMap(({ valueFrom }) => valueFrom ?? []),
      [{ secretKeyRef: { name: 'passwords', key: 'pgkeeper-password', optional: true } }],
    );
    assert.deepEqual(resources.limits, { memory: '256Mi' });
  });

  test('a cloud role, a private CA and a proxy reach the container that runs pgBackRest', () => {
    const rendered = new RenderedChart(`
      backup: {enabled: true, options: {repo1-type: s3, repo1-s3-key-type: web-id}}
      serviceAccount: {create: true, annotations: {role: backups}}
      env: [{name: HTTPS_PROXY, value: proxy.invalid}, {name: PGUSER, value: shop}]
      extraVolumes: [{name: ca, configMap: {name: store-ca}}]
      extraVolumeMounts: [{name: ca, mountPath: /ca}]`);
    assert.deepEqual(rendered.manifest('ServiceAccount').metadata.annotations, { role: 'backups' });
    const pod = rendered.manifest('StatefulSet').spec?.template?.spec;
    assert.equal(pod?.['serviceAccountName'], 'db-pgkeeper');
    assert.match(JSON.stringify(pod?.['volumes']), /store-ca/);
    assert.equal(rendered.variables('postgres')['HTTPS_PROXY'], 'proxy.invalid');
    assert.ok(rendered.container('postgres').volumeMounts.some(({ mountPath }) => mountPath === '/ca'));
  });

  test('both Services for clients take the source ranges', () => {
    const rendered = new RenderedChart(
      'service: {type: LoadBalancer, loadBalancerSourceRanges: [10.0.0.0/8]}',
    );
    for (const suffix of ['', '-read'])
      assert.deepEqual(rendered.manifest('Service', suffix).spec?.['loadBalancerSourceRanges'], [
        '10.0.0.0/8',
      ]);
  });

  test('the pools of the chart get the same share of max_connections as those of hosts', () => {
    const sessionsWith = (values: string) => {
      const rendered = new RenderedChart('pooler: {enabled: true}\n', ['--set', values]);
      const text = JSON.stringify(rendered.manifest('StatefulSet', '-pool'));
      return [...text.matchAll(/"POOL_SESSIONS","value":"(\d+)"/g)].map(([, count]) => Number(count));
    };
    for (const [values, sessions] of [
      ['pooler.replicas=2', sessionsPerPool({ available: 83 }, 2)],
      ['pooler.replicas=3,replicas=5,settings.max_connections=500', sessionsPerPool({ available: 475 }, 3)],
      ['proxy.maxConnections=20', 18],
      ['pooler.sessions=50', 50],
    ] as const)
      assert.deepEqual(sessionsWith(values), [sessions, sessions], values);
    assert.deepEqual(sessionsWith('pooler.plainDefaults=true'), []);
  });

  test('a pinned pool does not change with the nodes, has its own address, and gets no other password', () => {
    const values = `${allContainers}pooler: {enabled: true, image: pool, settings: {max_client_conn: 1000000}}\n`;
    const rendered = new RenderedChart(values, ['--set', 'tls.required=true']);
    const changes = 'tls.required=true,image.tag=next,settings.work_mem=9MB,resources.requests.cpu=2';
    const pools = rendered.manifest('StatefulSet', '-pool');
    assert.deepEqual(new RenderedChart(values, ['--set', changes]).manifest('StatefulSet', '-pool'), pools);
    assert.match(JSON.stringify(pools), /"passwords"/);
    assert.match(JSON.stringify(pools), /"items":\[\{"key":"pool-password","path":"password"\}\]/);
    assert.deepEqual(rendered.container('pgbouncer').args?.slice(-2), [
      '--require-tls',
      '--set=max_client_conn=1000000',
    ]);
    const variables = rendered.variables('postgres');
    assert.equal(variables['PGKEEPER_POOLS'], 'db-pgkeeper-pool-0,db-pgkeeper-pool-1');
    assert.deepEqual(misspeltVariables(variables), []);
    for (const suffix of ['-pool', '-pool-0', '-pool-1']) rendered.manifest('Service', suffix);
    assert.match(rendered.file('pg_hba-tls-required.conf'), /reject\nhost postgres pgkeeper_pool /);
  });

  test('the nodes verify each other only on request, and know all their variables', () => {
    const usual = new RenderedChart(allContainers);
    assert.equal(usual.variables('postgres')['PGKEEPER_PEER_CA_FILE'], undefined);
    const variables = new RenderedChart(allContainers, ['--set', 'tls.verifyNodes=true']).variables(
      'postgres',
    );
    assert.equal(variables['PGKEEPER_PEER_CA_FILE'], '/etc/pgkeeper/tls/ca.crt');
    assert.deepEqual(misspeltVariables(variables), []);
    // These log in with the registered conninfos, also while the verification is being turned off.
    for (const name of ['postgres', 'check'])
      assert.ok(
        usual.container(name).volumeMounts.some(({ mountPath }) => mountPath === '/etc/pgkeeper/tls'),
        name,
      );
  });

  test('the defaults of 0.4.0, which --reuse-values keeps, give the same objects', (context) => {
    const released = releasedChart('0.4.0');
    if (released === null) return skipLoudly(context, 'the git history is missing');
    const mixed = temporaryFolder();
    cpSync(chart, mixed, { recursive: true });
    cpSync(join(released, 'values.yaml'), join(mixed, 'values.yaml'));
    const upgrade = ['--is-upgrade'];
    assert.deepEqual(
      new RenderedChart(allContainers, upgrade, mixed),
      new RenderedChart(allContainers, upgrade),
    );
  });
});
