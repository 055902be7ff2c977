#!/bin/sh
# keepalived-check.sh URL DATA_DIRECTORY: succeeds if this node may hold the virtual IP. See keepalived.conf.
# URL is that of the local worker's listener. Run it as the server's user.
url=${1:?give the URL of the listener} data=${2:?give the data directory}

# permit=1 tells the worker that the address stays without it. With a wrong directory or user, that is not true.
query=
if [ -r "$data/postmaster.pid" ] && command -v pgkeeper >/dev/null; then query='?permit=1'; fi

status_of() { curl --silent --max-time 0.9 --output /dev/null --write-out '%{http_code}' "$url$1$query"; }

status=$(status_of /primary)
[ "$status" = 200 ] && exit 0
[ -n "$query" ] || exit 1
# The worker's answer saves a standby from starting pgkeeper at every check.
if [ "$status" = 503 ] && [ "$(status_of /stepped-down)" = 200 ]; then exit 1; fi
exec pgkeeper role --is master --by-permit "$data"
