/** Goes with every forced promotion, and with every advice to make one. */

export const mayStillRun =
  'A master that does not answer may still run, because a broken link looks the same. Make sure that it is down, or its further commits are lost';
