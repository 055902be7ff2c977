/** What commands advise for a server that refuses sessions because it shuts down. */

export const endShutdownFix =
  "a smart shutdown waits for every client; to end it, run pg_ctl stop -m fast on that server's host";
