#!/bin/sh
# Regenerates assets/lib from the upstream npm packages, with their licenses. The only change to the
# code is the import in the hooks module. A browser cannot resolve package names, and an import map
# would be an inline script.
set -eu
cd "$(dirname "$0")/assets/lib"
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
npm install --silent --ignore-scripts --prefix "$tmp" preact@11.3.0 htm@3.1.1

# copy_module HEADER SOURCE TARGET copies a module, and adds HEADER as its first comment.
copy_module() {
	{
		echo "// $1"
		sed -e 's|from"preact"|from"./preact.js"|' -e '/^\/\/# sourceMappingURL=/d' "$tmp/node_modules/$2"
	} >"$3"
}
copy_module 'preact 11.3.0, MIT: see LICENSE.txt' preact/dist/preact.mjs preact.js
copy_module 'the hooks of preact 11.3.0, MIT: see LICENSE.txt' preact/hooks/dist/hooks.mjs hooks.js
copy_module 'htm 3.1.1, Copyright 2018 Google Inc., Apache-2.0: see LICENSE.txt' htm/dist/htm.mjs htm.js
{ printf 'htm: Copyright 2018 Google Inc., under the Apache License 2.0, https://www.apache.org/licenses/LICENSE-2.0\n\npreact: '; cat "$tmp/node_modules/preact/LICENSE"; } >LICENSE.txt
