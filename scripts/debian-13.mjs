// Installs programs of Debian 13 into a folder. Debian 12's PgBouncer is too old for prepared statements.
import { mkdirSync, readdirSync, realpathSync, symlinkSync } from 'node:fs';
import { machine } from 'node:os';
import { join } from 'node:path';
import {
  installOnce,
  keepLinksInside,
  output,
  unpackFromSuite,
  useOwnLibraries,
  writeLauncher,
} from './debian-release.mjs';

const unpack = (...args) => unpackFromSuite('trixie', ...args);

/** The folder with `pgbouncer` and `haproxy`, or null if they cannot be had. The first call installs them. */
export function debian13Proxies(place) {
  const bin = join(place, 'usr/sbin');
  const packages = ['pgbouncer', 'haproxy'];
  const isInstalled = installOnce({ what: 'PgBouncer and HAProxy', from: 'Debian 13', place }, (work) => {
    unpack(packages, /^(lib(?!perl|.*-perl_)|zlib)/, place, work);
    const programs = packages.map((name) => join(bin, name));
    useOwnLibraries(programs, place, work);
  });
  return isInstalled ? bin : null;
}

/** The folder with `pgbackrest`, or null if it cannot be had. Debian 12's knows no PostgreSQL after 15. */
export function debian13Backups(place) {
  const bin = join(place, 'launchers');
  const isInstalled = installOnce({ what: 'pgBackRest', from: 'Debian 13', place }, (work) => {
    unpack(['pgbackrest'], /^(lib(?!perl|.*-perl_)|zlib)/, place, work);
    const program = join(place, 'usr/bin/pgbackrest');
    useOwnLibraries([program], place, work);
    mkdirSync(bin);
    symlinkSync(program, join(bin, 'pgbackrest'));
  });
  return isInstalled ? bin : null;
}

/** The folder with `patroni` and `patronictl` of release 4, or null if they cannot be had. The first call installs them. */
export function debian13Patroni(place) {
  const bin = join(place, 'launchers');
  const isInstalled = installOnce({ what: 'Patroni', from: 'Debian 13', place }, (work) => {
    unpack(
      ['patroni', 'python3-etcd', 'python3-psycopg2'],
      /^(lib(?!perl|.*-perl_)|zlib|python3)/,
      place,
      work,
    );
    const python = realpathSync(join(place, 'usr/bin/python3'));
    useOwnLibraries([python], place, work);
    // Debian compiles its modules at their installation. Without that, every start takes three times as long.
    output(python, [
      '-I',
      '-m',
      'compileall',
      '-q',
      '-x',
      '/tests?/',
      join(place, 'usr/lib/python3/dist-packages/patroni'),
    ]);
    mkdirSync(bin);
    for (const name of ['patroni', 'patronictl'])
      writeLauncher(join(bin, name), [python, '-I', join(place, 'usr/bin', name)]);
  });
  return isInstalled ? bin : null;
}

/**
 * The folder with `python3` and `java`, or null if they cannot be had. They find psycopg, asyncpg, pgJDBC and
 * HikariCP by themselves. The first call installs them.
 */
export function debian13Drivers(place) {
  const bin = join(place, 'launchers');
  const jars = ['postgresql', 'HikariCP', 'slf4j-api', 'slf4j-nop'];
  const packages = [
    ...['python3-psycopg', 'python3-psycopg-pool', 'python3-asyncpg'],
    ...['openjdk-21-jre-headless', 'libpostgresql-jdbc-java', 'libhikaricp-java', 'libslf4j-java'],
  ];
  const isInstalled = installOnce(
    { what: "Python's and Java's drivers", from: 'Debian 13', place },
    (work) => {
      unpack(packages, /^(lib(?!perl|.*-perl_)|zlib|python3)/, place, work);
      keepLinksInside(place);
      const python = realpathSync(join(place, 'usr/bin/python3'));
      const jvms = join(place, 'usr/lib/jvm');
      const jvm = join(
        jvms,
        readdirSync(jvms).find((name) => name.startsWith('java-21-')),
      );
      useOwnLibraries([python, join(jvm, 'bin/java')], place, work, [join(jvm, 'lib')]);
      const classPath = jars.map((name) => join(place, 'usr/share/java', `${name}.jar`)).join(':');
      mkdirSync(bin);
      writeLauncher(join(bin, 'python3'), [python, '-I']);
      writeLauncher(join(bin, 'java'), [join(jvm, 'bin/java'), '-cp', classPath]);
    },
  );
  return isInstalled ? bin : null;
}

/**
 * PostgreSQL 17 with its headers, PostGIS, pg_cron, pgaudit, pgvector and PL/Python, or null if they cannot be had.
 * PL/Python finds its standard library only with `environment`. The first call installs them.
 */
export function debian13Server(place) {
  const binDirectory = join(place, 'usr/lib/postgresql/17/bin');
  const packages = [
    ...['', '-postgis-3', '-cron', '-pgaudit', '-pgvector'].map((end) => `postgresql-17${end}`),
    'postgresql-plpython3-17',
  ];
  const source = { what: 'PostgreSQL 17 and its extensions', from: 'Debian 13', place };
  const isInstalled = installOnce(source, (work) => {
    const headers = ['postgresql-server-dev-17', 'libpq-dev'];
    unpack(packages, /^(lib(?!perl|.*-perl_)|zlib|postgresql-(client-)?17)/, place, work, headers);
    keepLinksInside(place);
    // Debian's update-alternatives would make these links, and those to BLAS and LAPACK.
    const extensions = join(place, 'usr/share/postgresql/17/extension');
    for (const name of readdirSync(extensions).filter((one) => one.endsWith('-3.control')))
      symlinkSync(name, join(extensions, name.replace('-3.', '.')));
    const algebra = ['blas', 'lapack'].map((name) => join(place, `usr/lib/${machine()}-linux-gnu`, name));
    const programs = readdirSync(binDirectory).map((name) => join(binDirectory, name));
    useOwnLibraries(programs, place, work, algebra);
  });
  return isInstalled ? { binDirectory, environment: { PYTHONHOME: join(place, 'usr') } } : null;
}
