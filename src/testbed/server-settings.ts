/** Settings of every test server: small memory use, and everything that failover needs. */
export const baseSettings: Readonly<Record<string, string>> = {
  wal_level: 'replica',
  hot_standby: 'on',
  wal_log_hints: 'on',
  max_wal_senders: '10',
  max_connections: '60',
  wal_keep_size: '256MB',
  max_slot_wal_keep_size: '2GB',
  shared_buffers: '16MB',
  // Use preallocated memory first, then files in the data directory, so a killed server leaves nothing in
  // /dev/shm.
  dynamic_shared_memory_type: 'mmap',
  min_dynamic_shared_memory: '2MB',
  max_wal_size: '1GB',
  log_line_prefix: '%m [%p] %a ',
  log_timezone: 'UTC',
  log_min_messages: 'warning',
};
