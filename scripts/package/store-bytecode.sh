# Only the package for the distribution's Node.js has these functions. Bytecode fits one build of Node.js, so the
# host stores it, and dpkg does not know the files.
remove_bytecode() {
  rm -f /usr/lib/pgkeeper/dist/*.cache /usr/lib/pgkeeper/dist/*.cache.*
}

store_bytecode() {
  remove_bytecode
  /usr/lib/pgkeeper/runtime/node /usr/lib/pgkeeper/dist/store-bytecode.js ||
    echo "pgkeeper: the bytecode was not stored, so commands start more slowly" >&2
}
