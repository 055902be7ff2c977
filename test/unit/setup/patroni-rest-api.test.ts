/** The requests to Patroni's REST API, against a server with TLS that asks for a client's certificate. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { RestApi } from '../../../src/setup/patroni/rest-api.js';
import { makeCertificates } from '../../support/certificates.js';

test("only the server with this host's certificate gets the login", async () => {
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-rest-'));
  after(() => rmSync(folder, { recursive: true }));
  makeCertificates(folder);
  const [cert, key, ca] = ['server.crt', 'server.key', 'ca.crt'].map((name) =>
    readFileSync(join(folder, name)),
  );
  const server = createServer({ cert, key, ca, requestCert: true }, ({ method, headers }, response) =>
    response.end(JSON.stringify({ method, login: headers.authorization ?? null })),
  ).listen(0, '127.0.0.1');
  after(() => server.close());
  await once(server, 'listening');
  const restapi = {
    listen: `0.0.0.0:${(server.address() as AddressInfo).port}`,
    verify_client: 'required',
    authentication: { username: 'a', password: 1 },
  };
  const ctl = { certfile: 'client.crt', keyfile: 'locked.key', keyfile_password: 'phrase' };
  const api = (certfile: string) => new RestApi({ restapi: { ...restapi, certfile }, ctl }, folder);
  assert.deepEqual(await api('server.crt').json('/config'), { method: 'GET', login: null });
  assert.deepEqual(await api('server.crt').json('/config', { pause: true }), {
    method: 'PATCH',
    login: 'Basic YTox',
  });
  await assert.rejects(api('other.crt').json('/config', { pause: true }), /certificate/);
});
