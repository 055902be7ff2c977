/** One thing that a search can find. The generator writes all of them to search-entries.js. */
export interface SearchEntry {
  /** Relative to the site. */
  readonly link: string;
  readonly kind: 'page' | 'section' | 'row';
  /** The title of its page. */
  readonly page: string;
  /** Of a row, its first cell. */
  heading: string;
  text: string;
}
