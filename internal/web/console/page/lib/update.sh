#!/usr/bin/env bash
# update.sh NODE_MODULES DIR: writes the libraries of the console and their licences into DIR.
# test/compat/checkers/package.json pins their versions, and `make lint` compares this folder with them.
# A browser cannot resolve the name of a package, so the import of the hooks becomes a path.
set -euo pipefail
from=$1 to=$2
without_map() { sed '/^\/\/# sourceMappingURL=/d' "$1"; }
without_map "$from/preact/dist/preact.mjs" > "$to/preact.js"
without_map "$from/preact/hooks/dist/hooks.mjs" | sed 's|from"preact"|from"./preact.js"|' > "$to/hooks.js"
cp "$from/htm/dist/htm.module.js" "$to/htm.js"
{ cat "$from/uplot/dist/uPlot.iife.min.js"; echo 'export default uPlot;'; } > "$to/uplot.js"
cp "$from/uplot/dist/uPlot.min.css" "$to/uplot.css"
for name in preact htm uplot; do
  printf '\n\n=== %s %s ===\n' "$name" "$(node -p "require(process.argv[1]).version" "$(realpath "$from/$name/package.json")")"
  cat "$from/$name/LICENSE"
done > "$to/LICENSES.txt"
