# Publishes the manual on GitHub Pages, for each release or on request. In the repository's settings, choose
# "GitHub Actions" as the source of Pages, and let the environment github-pages accept the tags v*.
# Untried: this workflow has not run on a forge yet.
name: Site
on:
  push:
    tags: ['v*']
  workflow_dispatch:
permissions:
  contents: read
concurrency: site
jobs:
  build:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 24
      - run: npm run docs
      - uses: actions/upload-pages-artifact@v3
        with:
          path: build/site
  publish:
    needs: build
    runs-on: ubuntu-latest
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deploy.outputs.page_url }}
    steps:
      - id: deploy
        uses: actions/deploy-pages@v4
