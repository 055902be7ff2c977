/** Values that outlive a reload. A browser may forbid storage, and the page then works without it. */

/** sessionStorage ends with the tab. */
type Place = 'sessionStorage' | 'localStorage';

export function recall(place: Place, name: string): string | null {
  try {
    return window[place].getItem(`pgkeeper-${name}`);
  } catch {
    return null;
  }
}

export function remember(place: Place, name: string, value: string): void {
  try {
    window[place].setItem(`pgkeeper-${name}`, value);
  } catch {
    // The value then lasts until the next reload.
  }
}
