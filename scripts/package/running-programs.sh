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
