# Three pgkeeper nodes behind HAProxy, and a PgBouncer. Build the image with `npm run image`, then run `docker compose up`.
# docs/compose-settings.md lists the variables.
name: pgkeeper

x-container: &container
  image: ${PGKEEPER_IMAGE:-localhost/pgkeeper:0.10.0}
  read_only: true
  tmpfs: [/tmp]
  # The official base declares one of these as a volume, and each container would leave an anonymous one behind.
  # If your nodes have a PGDATA below /var/lib/postgresql, remove the two entries from n1, n2 and n3: they hide the data.
  volumes:
    - &base-volume {type: tmpfs, target: /var/lib/postgresql, tmpfs: {size: 4096}}
    - &older-base-volume {type: tmpfs, target: /var/lib/postgresql/data, tmpfs: {size: 4096}}
  cap_drop: [ALL]
  security_opt: ['no-new-privileges:true']

x-node: &node
  <<: *container
  restart: unless-stopped
  # `pgkeeper run` takes up to 25 s to hand over and stop.
  stop_grace_period: 30s
  shm_size: 256m
  # The name of a stopped node goes to the host's name servers, which may not answer.
  dns_opt: ['timeout:1', 'attempts:1']
  depends_on:
    passwords: {condition: service_completed_successfully}
  environment:
    PGKEEPER_PEERS: n1,n2,n3
    PGKEEPER_PASSWORD_FILE: /run/passwords/pgkeeper
    PGKEEPER_POOLS: pool:6432
    PGKEEPER_POOL_PASSWORD_FILE: /var/lib/pgkeeper-pool/password
    PGKEEPER_SET: ${PGKEEPER_SET:-}
    PGKEEPER_ACCESS: ${PGKEEPER_ACCESS:-}
    PGKEEPER_TLS_NAMES: db${TLS_NAMES:+,$TLS_NAMES}
    # These four count only while all three volumes are empty.
    PGKEEPER_NO_CREATE: ${PGKEEPER_NO_CREATE:-}
    PGKEEPER_FROM_BACKUP: ${PGKEEPER_FROM_BACKUP:-}
    PGKEEPER_TARGET_TIME: ${PGKEEPER_TARGET_TIME:-}
    PGKEEPER_ACCEPT_DATA_LOSS: ${PGKEEPER_ACCEPT_DATA_LOSS:-}
    POSTGRES_USER: ${POSTGRES_USER:-postgres}
    POSTGRES_PASSWORD_FILE: /run/passwords/postgres
    POSTGRES_DB: ${POSTGRES_DB:-${POSTGRES_USER:-postgres}}
    POSTGRES_INITDB_ARGS: ${POSTGRES_INITDB_ARGS:-}
  healthcheck:
    # The check itself waits for a node that starts. A start_period would hide a refused setting until its end.
    test:
      - CMD-SHELL
      - |
        end=$$(($$(date +%s) + 200))
        until answer=$$(/usr/share/pgkeeper/container/probe 127.0.0.1 /in-service); do
          case $$answer in *'not applied'*) end=0 ;; esac
          if [ -e /tmp/was-in-service ] || [ "$$(date +%s)" -gt $$end ]; then echo "$$answer"; exit 1; fi
          sleep 1
        done
        touch /tmp/was-in-service
    interval: 2s
    timeout: 4m
    retries: 3

services:
  # Writes the passwords at the first start, and keeps them afterwards. Beside them, the nodes record that the cluster
  # exists. Releases before 0.10.0 did not, so their passwords count as that record.
  passwords:
    <<: *container
    network_mode: none
    environment:
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:-}
    volumes: ['passwords:/var/lib/pgkeeper', *base-volume, *older-base-volume]
    command:
      - sh
      - -ec
      - |
        cd /var/lib/pgkeeper
        random() { od -An -N16 -tx1 /dev/urandom | tr -d ' \n'; }
        if [ -s pgkeeper ] && [ ! -e keeps-record ]; then touch pgkeeper.created-n1-5432; fi
        touch keeps-record
        [ -s pgkeeper ] || random >pgkeeper
        [ -s postgres ] || printf %s "$${POSTGRES_PASSWORD:-$$(random)}" >postgres
        sync pgkeeper postgres .

  n1:
    <<: *node
    hostname: n1
    volumes:
      - n1:/var/lib/pgkeeper
      - passwords:/run/passwords
      - pool:/var/lib/pgkeeper-pool:ro
      - *base-volume
      - *older-base-volume
      # Only n1 creates the cluster, so only it needs the first-start scripts.
      # - ./initdb:/docker-entrypoint-initdb.d:ro
  n2:
    <<: *node
    hostname: n2
    volumes:
      - n2:/var/lib/pgkeeper
      - passwords:/run/passwords
      - pool:/var/lib/pgkeeper-pool:ro
      - *base-volume
      - *older-base-volume
  n3:
    <<: *node
    hostname: n3
    volumes:
      - n3:/var/lib/pgkeeper
      - passwords:/run/passwords
      - pool:/var/lib/pgkeeper-pool:ro
      - *base-volume
      - *older-base-volume

  # Other services of this project write to db:5432, and read from db:5433.
  db:
    <<: *container
    restart: unless-stopped
    # A wrong address or port ends `up`, so the nodes must have been started by then.
    depends_on: [n1, n2, n3]
    ports:
      - ${LISTEN_ADDRESS:-127.0.0.1}:${WRITE_PORT:-5432}:5432
      - ${LISTEN_ADDRESS:-127.0.0.1}:${READ_PORT:-5433}:5433
      # The dashboard's token travels without TLS.
      - 127.0.0.1:${DASHBOARD_PORT:-8008}:8008
    environment:
      READ_BALANCE: ${READ_BALANCE:-leastconn}
      ADDRESSES: |-
        Writes:     ${LISTEN_ADDRESS:-127.0.0.1}:${WRITE_PORT:-5432}
        Reads:      ${LISTEN_ADDRESS:-127.0.0.1}:${READ_PORT:-5433}
        User:       ${POSTGRES_USER:-postgres (only in a node: docker compose exec n1 psql)}
        Password:   docker compose -p ${COMPOSE_PROJECT_NAME:-pgkeeper} exec n1 cat /run/passwords/postgres
        Dashboard:  docker compose -p ${COMPOSE_PROJECT_NAME:-pgkeeper} exec n1 pgkeeper uri --dashboard 127.0.0.1:${DASHBOARD_PORT:-8008}
    healthcheck:
      # This role need not exist. The master would reject `postgres`, and log that at each check.
      test: [CMD, pg_isready, --host, 127.0.0.1, --username, health_check]
      interval: 5s
      start_period: 10m
    command: [/usr/share/pgkeeper/container/proxy, n1, n2, n3]

  # Clients of pool:6432 get no error in a switchover. It has its own HAProxy, so an update of the others leaves it running.
  # It has no health check, because the cluster works without it.
  pool:
    <<: *container
    image: ${POOL_IMAGE:-${PGKEEPER_IMAGE:-localhost/pgkeeper:0.10.0}}
    # 0 or 1. The nodes know only one address.
    scale: ${POOLS:-1}
    restart: unless-stopped
    depends_on: [n1, n2, n3]
    ports:
      - ${LISTEN_ADDRESS:-127.0.0.1}:${POOL_PORT:-6432}:6432
    environment:
      POOL_SET: ${POOL_SET:-}
      POOL_SESSIONS: ${POOL_SESSIONS:-}
      POOL_TLS_NAMES: pool${TLS_NAMES:+,$TLS_NAMES}
      ADDRESSES: 'Pool:       ${LISTEN_ADDRESS:-127.0.0.1}:${POOL_PORT:-6432}, for any role but a superuser'
    volumes: ['pool:/var/lib/pgkeeper-pool', *base-volume, *older-base-volume]
    command: [/usr/share/pgkeeper/container/pool]

volumes:
  passwords:
  pool:
  n1:
  n2:
  n3:
