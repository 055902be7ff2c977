# refuse_old_release VERSION: fails if the installed release is 0.8.0 or older, and runs. Nothing is unpacked then.
refuse_old_release() {
  case $1 in 0.[1-8].*) ;; *) return 0 ;; esac
  users=$(worker_units; runtime_processes)
  [ -n "$users" ] || return 0
  {
    echo "pgkeeper: the package was not installed, because pgkeeper $1 is running on this host:"
    printf '%s\n' "$users" | sed 's/^/    /'
    echo "  A running cluster can take this release only from 0.9.0 on. Upgrade every host to 0.9.0 first."
    echo "  Or stop the whole cluster, and then install this release: docs/upgrade.md, \"From 0.8.0 or older\"."
  } >&2
  return 1
}
