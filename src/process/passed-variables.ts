/** Which of root's environment variables reach another user. That user can read them, and the others may hold secrets. */

const needed = [
  'PATH|TMPDIR|TZ|TZDIR|LANG|LANGUAGE|LC_\\w+|LOCPATH',
  // The loader, OpenSSL and Kerberos.
  'LD_LIBRARY_PATH|LD_PRELOAD|NSS_WRAPPER_\\w+|OPENSSL_(CONF|MODULES)|SSL_CERT_(FILE|DIR)|KRB5\\w+',
  // Where PL/Python and PL/Perl find their modules.
  'PYTHON(HOME|PATH)|PERL5LIB',
  // libpq, without PGPASSWORD and PGHOSTADDR.
  'PG(HOST|PORT|DATABASE|USER|PASSFILE|SERVICE|SERVICEFILE|SYSCONFDIR|LOCALEDIR|OPTIONS|APPNAME|CONNECT_TIMEOUT)',
  'PG(SSL|GSS|KRB|REQUIRE)[A-Z]+|PG(CHANNELBINDING|TARGETSESSIONATTRS|LOADBALANCEHOSTS|M(IN|AX)PROTOCOLVERSION)',
  // The server and pg_ctl.
  'PG(DATA|TZ|DATESTYLE|CLIENTENCODING|CTLTIMEOUT)|PG_OOM_ADJUST_(FILE|VALUE)',
  // pgBackRest reads its options from the first, and the others for the key types web-id and pod-id.
  'PGBACKREST_\\w+|AWS_(ROLE_ARN|WEB_IDENTITY_TOKEN_FILE|CONTAINER_(CREDENTIALS_FULL_URI|AUTHORIZATION_TOKEN_FILE))',
  // src/testbed finds its processes by these.
  'TESTBED_\\w+',
].join('|');

const ofPgkeeper =
  'PG_?KEEPER_\\w+|PGPASSWORD|PGHOSTADDR|TERM|COLUMNS|NO_COLOR|NODE_EXTRA_CA_CERTS|JOURNAL_STREAM|NOTIFY_SOCKET|WATCHDOG_(USEC|PID)';

const [forPrograms, forPgkeeper] = [new RegExp(`^(${needed})$`), new RegExp(`^(${needed}|${ofPgkeeper})$`)];

/** The variables of a container are meant for its server, and are no administrator's. */
const isOfContainer = (): boolean => process.argv[2] === 'run' || 'PGKEEPER_SUPERVISED' in process.env;

export const isForPrograms = (name: string): boolean => forPrograms.test(name) || isOfContainer();

/** For pgkeeper itself, once it runs as the other user. */
export const isForPgkeeper = (name: string): boolean => forPgkeeper.test(name) || isOfContainer();
