# Runs before Helm's ACTION, an upgrade or a rollback, changes anything. The nodes are NAME-0, NAME-1 and so on.
# It refuses an unhealthy cluster, and removes the nodes beyond REPLICAS one at a time.
# With REPLACES_ALL, Helm stops all pods at once if this script succeeds.
set -euo pipefail

# A refused upgrade uses up its revision. Under `helm template`, as in Argo CD, the revision is always 1.
override="--set force=$((REVISION + 1))"
[ "$REVISION" != 1 ] || override='the value force=true for this one change'
[ "$ACTION" = upgrade ] || override=--no-hooks

# service NODE FIELD: the kubelet's variable for the node's Service.
service() {
  local variable=${1^^}
  variable=${variable//-/_}_SERVICE_$2
  echo "${!variable:-}"
}

has_service() { [ -n "$(service "$1" HOST)" ]; }

query() { psql -XAtwc "$1"; }

# A node whose settings were not applied serves its clients, and only an upgrade can correct them.
is_in_service() {
  local answer
  answer=$(timeout 3 bash -c 'exec 3<> "/dev/tcp/$0/$1" && printf "GET /in-service HTTP/1.0\r\n\r\n" >&3 && cat <&3' \
    "$(service "$1" HOST)" "$(service "$1" PORT_HTTP)" 2> /dev/null)
  [[ $answer = HTTP/1.?' 200 '* || $answer = *'not applied'* ]]
}

# Whether each of these nodes answers that it has no data, or is one of STOPPED and still silent.
# `empty` then counts the former.
runs_no_server() {
  local node address
  empty=0
  for node in "$@"; do
    address=(-h "$(service "$node" HOST)" -p "$(service "$node" PORT_POSTGRESQL)")
    if [[ $(psql -Xw "${address[@]}" -c '' 2>&1) = *'pgkeeper has no data for'* ]]; then
      empty=$((empty + 1))
    elif [[ " $STOPPED " != *" $node "* ]] || pg_isready -q "${address[@]}"; then
      return 1
    fi
  done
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

# Argo CD runs this hook before an installation too.
has_service "$NAME-0" || exit 0

deployed=()
for node in "$NAME"-{8..0}; do ! has_service "$node" || deployed+=("$node"); done

if runs_no_server "${deployed[@]}"; then
  [ "$empty" = 0 ] || [ -z "$RESTORE_PROBLEM" ] || [ "$FORCE" = true ] || refuse "$RESTORE_PROBLEM"
  # A stopped node may have a registry with all the voters.
  [ "$empty" = ${#deployed[@]} ] || ! has_service "$NAME-$REPLICAS" ||
    refuse 'no server answers, so no node can be removed. Keep the number of replicas.'
  echo 'No node runs a server, so there are no writes to protect.'
  [ "$REPLACES_ALL" = true ] || echo "Kubernetes replaces only the last pod. Afterwards, delete these: ${deployed[*]}"
  exit 0
fi

if [ "$REPLACES_ALL" = true ]; then
  pgkeeper status || true
  refuse "no node was in service when it began. Read the log of $NAME-0, and try again. To go on anyway, add $override, and then delete the pods that stay broken."
fi

# While the password is being changed, the Secret and the role differ. Only a removal needs the login.
if ! nodes=$(query 'select name from pgkeeper.node_info order by name desc'); then
  ! has_service "$NAME-$REPLICAS" ||
    refuse 'no node accepts the login, so none can be removed. Keep the number of replicas, or give the Secret and the role pgkeeper the same password.'
  nodes=${deployed[*]}
fi

# The master gives the cluster the SQL objects of its release, whatever the image's tag is.
if [ "$ACTION" = upgrade ] && [ "$FORCE" != true ] && version=$(query 'select pgkeeper.version()') && [[ $version = 0.[1-8].* ]]; then
  refuse "the cluster runs pgkeeper $version, and this release replaces only pods of 0.9.0 or later one at a time. Upgrade to the chart and the image of 0.9.0 first."
fi

# An empty value would override the chart's command. Before release 0.10.0, the chart took backups all the same.
if [ "$TAKES_BACKUPS" = true ] && [ "$FORCE" != true ] &&
  file=$(query "select sourcefile from pg_file_settings where name = 'pg_keeper.backup_command' and btrim(setting) = '' and applied") &&
  [ -n "$file" ]; then
  fix='pgkeeper set --reset pg_keeper.backup_command'
  [[ $file != *.auto.conf ]] || fix="psql -c 'alter system reset pg_keeper.backup_command' -c 'select pg_reload_conf()', in every pod"
  refuse "pg_keeper.backup_command is empty in $file, which would turn the backups off. Run $fix. To go on without backups, add $override."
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
    # This pod goes away, and its unlogged tables with it. An image before 0.10.0 neither has nor needs the flag.
    consent=$(pgkeeper switchover --help | grep -o -m1 -e --accept-data-loss || true)
    for target in "${kept[@]}"; do
      if is_in_service "$target" && pgkeeper switchover "$target" ${consent:+"$consent"}; then break; fi
    done
  fi
  pgkeeper del-node "$node"
  [ "$FORCE" = true ] || await_service "${kept[@]}" ||
    refuse "$node was removed, and now these are out of service:$missing. Repair that, and run it again."
done
