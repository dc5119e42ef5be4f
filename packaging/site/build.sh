#!/usr/bin/env bash
# Builds the manual as a site in dist/docs, and checks it. It needs Node 26 with npm.
# DOCS_BASE is the path at which a server will have the site, such as /millrace/.
set -euo pipefail
cd "$(dirname "$0")/../.."
command -v npm >/dev/null || { echo "the site needs Node 26 with npm" >&2; exit 1; }
export REPOSITORY=$PWD
work=dist/docs-build
rm -rf dist/docs "$work/pages"
mkdir -p "$work/pages/.vitepress/theme"
cp packaging/site/{package.json,package-lock.json,pages.mjs,check.mjs} "$work"
cp packaging/site/config.mjs "$work/pages/.vitepress"
cp packaging/site/theme.mjs "$work/pages/.vitepress/theme/index.mjs"
cp packaging/site/theme.css "$work/pages/.vitepress/theme"
cd "$work"
if ! cmp -s package-lock.json node_modules/.installed; then
  npm ci --no-audit --no-fund --ignore-scripts
  cp package-lock.json node_modules/.installed
fi
node pages.mjs
node_modules/.bin/vitepress build pages --outDir ../docs
node check.mjs ../docs
echo "the site is in dist/docs; to read it: python3 -m http.server --bind 127.0.0.1 --directory dist/docs"
