/**
 * The dashboard's page: one document with its script and styles inline. It therefore loads in one request,
 * with or without a trailing slash, under any prefix of a reverse proxy. It holds no data and needs no token.
 */
import { createHash } from 'node:crypto';
import type { Answer, Route } from '../route.js';

/** The folder `browser`, bundled. scripts/build.mjs defines both. */
declare const DASHBOARD_SCRIPT: string;
declare const DASHBOARD_STYLES: string;

export function pageRoute(): Route {
  let page: Answer | undefined;
  return { isOpen: true, answer: () => (page ??= renderPage(DASHBOARD_SCRIPT, DASHBOARD_STYLES)) };
}

export function renderPage(script: string, styles: string): Answer {
  const policy = [
    "default-src 'none'",
    `script-src ${hashOf(script)}`,
    `style-src ${hashOf(styles)}`,
    "connect-src 'self'",
    'img-src data:',
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
    "require-trusted-types-for 'script'",
  ];
  return {
    status: 200,
    headers: {
      'content-type': 'text/html; charset=utf-8',
      'content-security-policy': policy.join('; '),
      'referrer-policy': 'no-referrer',
    },
    body: `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>pgkeeper</title>
<link rel="icon" href="data:,">
<style>${styles}</style>
</head>
<body>
<noscript>The dashboard needs JavaScript. The command pgkeeper status shows the same facts.</noscript>
<script type="module">${script}</script>
</body>
</html>
`,
  };
}

function hashOf(text: string): string {
  return `'sha256-${createHash('sha256').update(text).digest('base64')}'`;
}
