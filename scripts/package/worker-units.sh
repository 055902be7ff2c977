# Prints the units of the workers that run or are starting. Templates, handover units and those of connect are no workers.
worker_units() {
  [ -d /run/systemd/system ] || return 0
  systemctl list-units --plain --no-legend --full --state=active,activating,reloading \
    pgkeeper.service 'pgkeeper-*.service' | while read -r unit _; do
    case $unit in
      *@* | *-handover.service | *-upgrade.service | pgkeeper-connect.service | pgkeeper-connect-[0-9]*.service) ;;
      *) printf '%s\n' "$unit" ;;
    esac
  done
}
