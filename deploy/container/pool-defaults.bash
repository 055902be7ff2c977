# Generated from src/proxy by `node scripts/proxy-files.mjs`.
# HAProxy and run-pool both read this. The default suits three nodes with max_connections = 100.
export POOL_SESSIONS=${POOL_SESSIONS:-73}
