# Fails while pgkeeper runs. If the removal stopped a master's worker, the guard would kill the server. If it
# left the worker running, the same would happen at the next restart of that worker.
refuse_removal() {
  users=$(worker_units; runtime_processes)
  [ -n "$users" ] || return 0
  {
    echo "pgkeeper: the package was not removed, because pgkeeper is running on this host:"
    printf '%s\n' "$users" | sed 's/^/    /'
    echo "  Without its worker, a master is stopped. Run this for each data directory, then remove the package:"
    echo "    pgkeeper uninstall -D DIR"
    echo "  On an application's host, run instead: systemctl disable --now pgkeeper-connect"
  } >&2
  return 1
}
