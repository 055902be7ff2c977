/** What zone_mode = strict means for a cluster that begins again with one node, after a restore or a take-over. */
export function strictAfterNewStart(master: string): string {
  return `zone_mode is strict. Commits go on while ${master} is the only node. With a standby they wait until one is in another zone, so add that one first, or run: pgkeeper set pg_keeper.zone_mode=auto`;
}
