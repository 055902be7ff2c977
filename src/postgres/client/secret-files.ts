/** Opens the password file or the key that a conninfo names. A registered conninfo must not reach root's files. */

type Opener = <T>(path: string, read: () => T, isOwn: boolean) => T;

let opener: Opener = (_, read) => read();
const ownPaths = new Set<string>();

export function useSecretFileOpener(given: Opener): void {
  opener = given;
}

/** For a path that comes from this user's home or service file. Returns it. */
export function ownPath(path: string): string {
  ownPaths.add(path);
  return path;
}

export function openSecretFile<T>(path: string, read: () => T): T {
  return opener(path, read, ownPaths.has(path));
}
