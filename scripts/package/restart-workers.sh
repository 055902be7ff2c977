# Adds the units of this release, and restarts the running workers, one at a time. $1 is systemctl, or the distribution's wrapper of it.
#
# The old worker runs until this point, and is never stopped in an earlier step of the upgrade. A master's
# guard kills the server if the worker is away for lease_ttl, and unpacking can take longer than that.
restart_workers() {
  units=$(worker_units)
  [ -n "$units" ] || return 0
  # This also reads the new files into the page cache, which shortens the time without a worker.
  if ! /usr/bin/pgkeeper --version >/dev/null; then
    echo "pgkeeper: the new program does not run on this host, so the workers were not restarted." >&2
    echo "  Install the previous package again." >&2
    return 1
  fi
  if said=$(/usr/bin/pgkeeper install-units 2>&1); then
    printf '%s\n' "$said" >&2
  else
    printf '%s\n' "$said" >&2
    echo "pgkeeper: the workers keep their old units. After fixing the cause, run: pgkeeper install-units" >&2
    # An earlier upgrade has left a worker running that is older than its package.
    case $said in *'0.8.0 or older'*) echo "pgkeeper: no worker was restarted." >&2; return 0 ;; esac
  fi
  for unit in $units; do
    if systemctl show --property=ExecStart "$unit" | grep -q -e --handover; then
      echo "pgkeeper: $unit was not restarted, because --handover would move the master."
      echo "  When a switchover is acceptable, run: systemctl restart $unit"
      continue
    fi
    echo "pgkeeper: restarting $unit"
    if ! "$1" try-restart "$unit"; then
      echo "pgkeeper: $unit did not start again, so no further worker was restarted." >&2
      echo "  See the cause with: journalctl -u $unit" >&2
      return 1
    fi
  done
}
