# The shell in which `pgkeeper run` runs the first-start scripts. It offers what scripts use of the official image's shell.
# Arguments: the scripts' folder, how many of them are done, and the file that gets a line for each script that begins.
set -Eeo pipefail

docker_process_sql() {
  PGHOST=$pgkeeper_sockets PGHOSTADDR= command psql -X -w -v ON_ERROR_STOP=1 \
    -U "$POSTGRES_USER" ${POSTGRES_DB:+--dbname="$POSTGRES_DB"} "$@"
}

# file_env NAME [DEFAULT]: exports NAME, from the file that NAME_FILE names if there is one.
file_env() {
  local -n pgkeeper_value=$1 pgkeeper_file=$1_FILE
  if [[ ${pgkeeper_file:-} ]]; then
    [[ ! ${pgkeeper_value:-} ]] || { echo "both $1 and $1_FILE are set; set one" >&2; exit 1; }
    pgkeeper_value=$(<"$pgkeeper_file")
  fi
  export "$1=${pgkeeper_value:-${2:-}}"
  unset "$1_FILE"
}

docker_setup_env() { :; }

docker_setup_db() {
  POSTGRES_DB=postgres docker_process_sql -v name="$POSTGRES_DB" <<'SQL'
select format('create database %I', :'name') where :'name' not in (select datname from pg_database) \gexec
SQL
}

docker_temp_server_stop() { pg_ctl stop --mode=fast; }

docker_temp_server_start() {
  [[ ${1:-} = -* || $# = 0 ]] || shift
  local IFS=' '
  pg_ctl start --options="${*@Q} --listen_addresses= --archive_mode=off"
}

pgkeeper_shell_script() {
  # psql skips a byte order mark. The shell would take it for a part of the first command.
  if [[ $(head -c 3 "$f") != $'\xef\xbb\xbf' ]]; then
    if [[ -x $f ]]; then "$f"; else . "$f"; fi
  elif [[ -x $f ]]; then bash -c "$(tail -c +4 "$f")" "$f"
  else . <(tail -c +4 "$f")
  fi
}

docker_process_init_files() {
  local f
  for f; do
    if [[ ! $f =~ \.(sh|sql(\.(gz|xz|zst))?)$ ]]; then echo "ignoring $f"; continue; fi
    echo "running $f"
    BASH_ARGV0=$f
    case ${f##*.} in
      sh) pgkeeper_shell_script ;;
      sql) docker_process_sql --file="$f" ;;
      gz) gzip -dc "$f" | docker_process_sql ;;
      xz) xz -dc "$f" | docker_process_sql ;;
      zst) zstd -dc "$f" | docker_process_sql ;;
    esac
  done
}

psql=(docker_process_sql)
DATABASE_ALREADY_EXISTS=
pgkeeper_sockets=$PGHOST
pgkeeper_progress=$3
unset POSTGRES_{USER,PASSWORD,DB}_FILE
# A folder that cannot be read must not count as an empty one.
ls "$1" >/dev/null
# A pattern sorts by the locale, and leaves out hidden files.
shopt -s nullglob
pgkeeper_scripts=("$1"/*)
shopt -u nullglob
for pgkeeper_script in "${pgkeeper_scripts[@]:$2}"; do
  printf '%q\n' "$pgkeeper_script" >>"$pgkeeper_progress"
  docker_process_init_files "$pgkeeper_script"
done
