# Asks the first node for an empty cluster until one of the nodes in PGHOST runs a server.
set -euo pipefail

is_up() {
  local host
  for host in ${PGHOST//,/ }; do ! pg_isready -q -h "$host" || return 0; done
  return 1
}

until is_up; do
  # A node without data refuses the connection, and takes the database's name as the request.
  psql -Xw -h "${PGHOST%%,*}" -d pgkeeper_create -c '' 2> /dev/null || true
  sleep 1
done
echo 'The cluster exists. From now on, nodes that have lost all data create no other.'
