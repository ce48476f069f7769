#!/bin/sh
# Builds the documentation site in out/site, and checks the spelling and the search.
# When run as root, it installs the Debian packages that are missing.
set -eu
cd "$(dirname "$0")/../.."

packages="mkdocs mkdocs-material codespell"
test/require-node.sh
missing=""
for package in $packages; do
	dpkg-query -W -f '${Status}\n' "$package" 2>/dev/null | grep -qx 'install ok installed' || missing="$missing $package"
done
if [ -n "$missing" ]; then
	if [ "$(id -u)" -ne 0 ]; then
		echo "test/docs/site.sh: run it as root to install these Debian packages:$missing" >&2
		exit 1
	fi
	export DEBIAN_FRONTEND=noninteractive
	# shellcheck disable=SC2086 # The list is meant to be split.
	install() { apt-get install -y -qq --no-install-recommends $missing; }
	install || { apt-get update -qq && install; }
fi

PYTHONDONTWRITEBYTECODE=1 mkdocs build --strict
if grep -rE '<(script|link|img) [^>]*(src|href)="(https?:)?//' --include='*.html' out/site; then
	echo "test/docs/site.sh: the site must not load anything from the network" >&2
	exit 1
fi
codespell --ignore-words test/docs/spelling.txt --skip '*.png,*.svg,go.sum' docs README.md examples
node test/docs/search.js out/site
