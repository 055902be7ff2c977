# Runs after an update of Node.js. It restarts nothing, because the same run of apt may be restarting the server.
name_old_workers() {
  for unit in $(worker_units); do
    echo "pgkeeper: $unit still runs the previous Node.js. After this update, run: systemctl restart $unit"
  done
}
