# Reloads the server when its certificate has changed. PostgreSQL would serve the old one until it expires.
# Only an image of 0.4.0 needs this, and the values may name one under any tag.
set -u
trap 'exit 0' TERM

# A later `pgkeeper run` tries a new certificate first. A reload from here would bypass that.
if version=$(pgkeeper --version) && [[ $version != *0.4.0* ]]; then
  sleep infinity &
  wait $!
  exit
fi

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
