# Runs when an older release has just been unpacked. Its worker may be unable to reach a guard on the distribution's
# Node.js, and that guard would kill the master. The running worker at once starts one on the new runtime.
end_guards() {
  [ -n "$(worker_units)" ] || return 0
  for process in /proc/[0-9]*; do
    case $(readlink "$process/exe" 2>/dev/null) in
      /usr/bin/node*) if grep -qsz '^pg_keeper: .*(guard)' "$process/cmdline"; then kill -KILL "${process#/proc/}" || true; fi ;;
    esac
  done
}
