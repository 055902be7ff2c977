/** Maps the files of the repository to those of the site. All links are relative, so the site also opens from a disk. */
import { posix } from 'node:path';

/** The pages that lie outside docs/. */
export const outerPages: Readonly<Record<string, string>> = {
  'README.md': 'about.html',
  'CHANGELOG.md': 'changelog.html',
  'SECURITY.md': 'security.html',
  'CONTRIBUTING.md': 'internals/contributing.html',
  'src/core/SPEC.md': 'internals/spec.html',
};

export const contentsPage = 'docs/README.md';

/** Both paths are relative: `source` to the repository, and the result to the site. */
export function sitePathOf(source: string): string {
  if (source === contentsPage) return 'index.html';
  if (source.startsWith('docs/')) return source.slice('docs/'.length).replace(/\.md$/, '.html');
  // A browser shows a text file, and would download the others.
  return outerPages[source] ?? `files/${source}.txt`;
}

/** The file of the repository to which a link on the page `source` leads. Null for another site, or the same page. */
export function targetOf(source: string, link: string): string | null {
  const [path = ''] = link.split('#');
  return path === '' || /^[a-z]+:/.test(path) ? null : posix.join(posix.dirname(source), path);
}

/** The link from the page `source` to a path of the site. */
export function linkFrom(source: string, sitePath: string): string {
  return posix.relative(posix.dirname(sitePathOf(source)), sitePath);
}
