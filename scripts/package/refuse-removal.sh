# Prints the processes that run the package's runtime: guards, and workers under any supervisor. The link of a
# process that is older than the last upgrade has a suffix, such as " (deleted)". Other programs share the
# distribution's Node.js, so there the command line decides. A worker and a guard replace theirs by a title.
# Both kinds of package need both cases, because a guard outlasts a change from one to the other.
runtime_processes() {
  for process in /proc/[0-9]*; do
    case $(readlink "$process/exe" 2>/dev/null) in
      /usr/lib/pgkeeper/runtime/node*) echo "process ${process#/proc/}" ;;
      /usr/bin/node*)
        if grep -qsz -e '^/usr/lib/pgkeeper/' -e '^pg_keeper: ' "$process/cmdline"; then
          echo "process ${process#/proc/}"
        fi
        ;;
    esac
  done
}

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
  } >&2
  return 1
}
