# Reloads the server when its certificate has changed. PostgreSQL would serve the old one until it expires.
# `pgkeeper run` does that too, but not in an image of 0.4.0, which the values may name under any tag.
set -u
trap 'exit 0' TERM

loaded=
while :; do
  present=$(cat /etc/pgkeeper/tls/tls.crt)
  if [ "$present" != "$loaded" ] && psql -Xqw -c 'select pg_reload_conf()' > /dev/null 2>&1; then
    loaded=$present
    echo 'The server was told to load its certificate.'
  fi
  sleep 10 &
  wait $!
done
