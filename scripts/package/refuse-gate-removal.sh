# Prints the folders that may hold the configuration of a server of major version $1: the packages', and the data
# directories of the servers that run with the library.
configuration_folders() {
  printf '%s\n' /etc/postgresql/"$1"/* /var/lib/postgresql/"$1"/* /var/lib/pgsql/"$1"/*
  grep -lsE "/usr/(lib/postgresql/|pgsql-)$1/lib/pg_keeper.so" /proc/[0-9]*/maps | while read -r maps; do
    readlink "${maps%maps}cwd" || true
  done
}

# Fails while a server of one of the given major versions preloads the commit gate. It would not start again.
refuse_gate_removal() {
  files=$(for major in "$@"; do configuration_folders "$major"; done | sort -u | while read -r folder; do
    grep -lsiE '^[[:space:]]*shared_preload_libraries[^#]*\<pg_keeper\>' "$folder"/*.conf "$folder"/conf.d/*.conf || true
  done)
  [ -n "$files" ] || return 0
  {
    echo "pgkeeper: nothing was changed, because a server needs pg_keeper.so to start. These files name it:"
    printf '%s\n' "$files" | sed 's/^/    /'
    echo "  Take pg_keeper out of shared_preload_libraries there, and try again. pgkeeper uninstall does that too."
  } >&2
  return 1
}
