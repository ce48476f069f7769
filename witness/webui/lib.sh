#!/bin/sh
# Writes assets/lib anew from npm: the makers' own modules, with their licences. The one change is the import of the hooks,
# since a browser knows no package names, and an import map would be a script in the page.
set -eu
cd "$(dirname "$0")/assets/lib"
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
npm install --silent --ignore-scripts --prefix "$tmp" preact@11.3.0 htm@3.1.1
take() { { echo "// $1"; sed -e 's|from"preact"|from"./preact.js"|' -e '/^\/\/# sourceMappingURL=/d' "$tmp/node_modules/$2"; } >"$3"; }
take 'preact 11.3.0, MIT: see LICENSE.txt' preact/dist/preact.mjs preact.js
take 'the hooks of preact 11.3.0, MIT: see LICENSE.txt' preact/hooks/dist/hooks.mjs hooks.js
take 'htm 3.1.1, Copyright 2018 Google Inc., Apache-2.0: see LICENSE.txt' htm/dist/htm.mjs htm.js
{ printf 'htm: Copyright 2018 Google Inc., under the Apache License 2.0, https://www.apache.org/licenses/LICENSE-2.0\n\npreact: '; cat "$tmp/node_modules/preact/LICENSE"; } >LICENSE.txt
