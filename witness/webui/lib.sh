#!/bin/sh
# Regenerates assets/lib from the upstream npm packages, with their licenses. The code is changed in
# two ways. The hooks module imports a file, because a browser cannot resolve package names and an
# import map would be an inline script. uPlot gets an export, because its ES module is not minified.
set -eu
cd "$(dirname "$0")/assets/lib"
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
npm install --silent --ignore-scripts --prefix "$tmp" preact@11.3.0 htm@3.1.1 uplot@1.6.32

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
copy_module 'uPlot 1.6.32, MIT: see LICENSE.txt' uplot/dist/uPlot.iife.min.js uplot.js
echo 'export default uPlot' >>uplot.js
cp "$tmp/node_modules/uplot/dist/uPlot.min.css" uplot.css
{
	printf 'htm: Copyright 2018 Google Inc., under the Apache License 2.0, https://www.apache.org/licenses/LICENSE-2.0\n'
	for package in preact uplot; do
		printf '\n%s: ' "$package"
		cat "$tmp/node_modules/$package/LICENSE"
	done
} >LICENSE.txt
