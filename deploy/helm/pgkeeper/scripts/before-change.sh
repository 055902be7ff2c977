# Runs before Helm's ACTION, an upgrade or a rollback, changes anything. The nodes are NAME-0, NAME-1 and so on.
# It refuses an unhealthy cluster, and removes the nodes beyond REPLICAS one at a time.
set -euo pipefail

# A Secret that was made from a file ends with a line break. The nodes take only the first line too.
PGPASSWORD=${PGPASSWORD%%[$'\r\n']*}

# A refused upgrade uses up its revision.
override="--set force=$((REVISION + 1))"
[ "$ACTION" = upgrade ] || override=--no-hooks

has_service() {
  local variable=${NAME^^}
  variable=${variable//-/_}_$1_SERVICE_HOST
  [ -n "${!variable:-}" ]
}

query() { psql -XAtwc "$1"; }

is_in_service() {
  timeout 3 bash -c 'exec 3<> "/dev/tcp/$0/8008" && printf "GET /in-service HTTP/1.0\r\n\r\n" >&3 &&
    read -r _ status _ <&3 && [ "$status" = 200 ]' "$1" 2> /dev/null
}

# Fails unless all the given nodes are in service within 15 s. `missing` then names the others.
await_service() {
  local deadline=$((SECONDS + 15)) node
  while :; do
    missing=
    for node in "$@"; do is_in_service "$node" || missing+=" $node"; done
    [ -n "$missing" ] || return 0
    [ "$SECONDS" -lt "$deadline" ] || return 1
    sleep 1
  done
}

refuse() {
  echo "The $ACTION is refused: $1"
  exit 1
}

if ! nodes=$(query 'select name from pgkeeper.node_info order by name desc'); then
  # Argo CD runs this hook before an installation too.
  has_service 0 || exit 0
  [ "$FORCE" = true ] || refuse "no node answers. Read the log of $NAME-0. To go on anyway, add $override."
  ! has_service "$REPLICAS" || refuse "no node answers, so none can be removed. Keep the number of replicas."
  exit 0
fi

kept=()
surplus=()
for node in $nodes; do
  # A node outside this release is not the chart's to judge.
  [[ $node =~ ^$NAME-([0-9])$ ]] || continue
  if [ "${BASH_REMATCH[1]}" -lt "$REPLICAS" ]; then kept+=("$node"); else surplus+=("$node"); fi
done
# A cluster needs three voters, so the first three count even if they have not joined.
for node in "$NAME"-{2,1,0}; do [[ " ${kept[*]} " = *" $node "* ]] || kept+=("$node"); done

# A failed upgrade leaves the last pod broken. A rollback replaces that pod first, and waits for it.
needed=("${kept[@]}")
if [ "$ACTION" = rollback ] && [ ${#surplus[@]} = 0 ] && [ "${kept[0]}" = "$NAME-$((REPLICAS - 1))" ]; then
  needed=("${kept[@]:1}")
fi

if [ "$FORCE" != true ] && ! await_service "${needed[@]}"; then
  pgkeeper status || true
  refuse "out of service:$missing. Stopping another pod could stop the writes. Repair that first, or add $override."
fi

for node in "${surplus[@]}"; do
  if [ "$(query 'select name from pgkeeper.node_info where is_master')" = "$node" ]; then
    for target in "${kept[@]}"; do
      if is_in_service "$target" && pgkeeper switchover "$target"; then break; fi
    done
  fi
  pgkeeper del-node "$node"
  [ "$FORCE" = true ] || await_service "${kept[@]}" ||
    refuse "$node was removed, and now these are out of service:$missing. Repair that, and run it again."
done
