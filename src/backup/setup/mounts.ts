/** Finds a mount point on which nothing is mounted. Pure. */

/** Both tables write a space as \040. */
function pointsIn(table: string, column: number): readonly string[] {
  return table
    .split('\n')
    .filter((line) => !/^\s*#/.test(line))
    .map((line) => line.trim().split(/\s+/)[column] ?? '')
    .map((point) =>
      point.replace(/\\([0-7]{3})/g, (_, code: string) => String.fromCharCode(Number(`0o${code}`))),
    )
    .map((point) => point.replace(/\/+$/, ''))
    .filter((point) => point.startsWith('/'));
}

const isAtOrBelow = (path: string, point: string): boolean => `${path}/`.startsWith(`${point}/`);

/** The entry of fstab that `path` lies on, and that is not mounted. `path` has no symbolic link. */
export function missingMount(path: string, fstab: string, mountinfo: string): string | null {
  const mounted = pointsIn(mountinfo, 4);
  return pointsIn(fstab, 1).find((point) => isAtOrBelow(path, point) && !mounted.includes(point)) ?? null;
}

export function isOnRootFileSystem(path: string, mountinfo: string): boolean {
  return !pointsIn(mountinfo, 4).some((point) => isAtOrBelow(path, point));
}
