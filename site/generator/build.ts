/**
 * Builds the site with Eleventy. Unlike the generators of single-page applications, Eleventy writes plain pages, which
 * also work when a browser opens them from /usr/share/doc.
 */
import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { Eleventy, type UserConfig } from '@11ty/eleventy';
import { buildSync } from 'esbuild';
import { layout, type Site } from './layout.ts';
import { markdown } from './markdown.ts';
import { chaptersOf, linkedFiles, type Page, readPages } from './pages.ts';
import { contentsPage, sitePathOf } from './paths.ts';
import { searchEntries } from './search-entries.ts';

/** The libraries in site.js, with their licence files. */
const bundledLicences = ['minisearch/LICENSE.txt', 'stemmer/license'];

function configure(config: UserConfig, pages: readonly Page[], site: Site): void {
  config.setLibrary('md', markdown);
  // Eleventy turns indented code blocks off.
  config.amendLibrary('md', () => markdown.enable('code'));
  config.setTemplateFormats('md');
  config.addTemplate('_includes/page.11ty.js', {
    render: ({ source, content }: { readonly source: string; readonly content: string }): string =>
      layout(pages.find((page) => page.source === source) as Page, content, site),
  });
  for (const { source, text } of pages)
    config.addTemplate(source, text, {
      source,
      permalink: sitePathOf(source),
      layout: 'page.11ty.js',
      // The examples of Helm and Prometheus have {{ }}, which is no template.
      templateEngineOverride: 'md',
    });
}

function writeBrowserFiles(root: string, out: string, pages: readonly Page[]): void {
  const folder = join(root, 'site');
  // A page on a disk can load neither a module nor JSON, so both files are classic scripts.
  buildSync({
    absWorkingDir: folder,
    entryPoints: ['browser/site.ts', 'browser/site.css'],
    outdir: out,
    bundle: true,
    format: 'iife',
    target: 'es2022',
  });
  writeFileSync(
    join(out, 'search-entries.js'),
    `window.searchEntries = ${JSON.stringify(searchEntries(pages), null, 1)};\n`,
  );
  const licences = bundledLicences.map(
    (path) =>
      `site.js includes ${dirname(path)}.\n\n${readFileSync(join(folder, 'node_modules', path), 'utf8')}`,
  );
  writeFileSync(join(out, 'third-party.txt'), licences.join('\n'));
}

/** `root` is the repository. */
async function buildSite(root: string, out: string): Promise<void> {
  const pages = readPages(root);
  const files = linkedFiles(root, pages);
  const { version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as {
    readonly version: string;
  };
  const chapters = pages.filter(({ source }) => source === contentsPage).flatMap(chaptersOf);
  await new Eleventy('generator', out, {
    quietMode: true,
    configPath: false,
    config: (config) => configure(config, pages, { version, chapters }),
  }).write();
  for (const file of files) {
    const copy = join(out, sitePathOf(file));
    mkdirSync(dirname(copy), { recursive: true });
    copyFileSync(join(root, file), copy);
  }
  writeBrowserFiles(root, out, pages);
}

const [root = '', out = ''] = process.argv.slice(2);
await buildSite(root, out);
