#!/bin/sh
# Fails unless Node.js 26 or later is installed. The checks of the web UI, of the documentation site and
# of the API clients need it. The version in Debian 12 is too old.
set -eu
version=$(node --version 2>/dev/null || echo none)
major=$(echo "$version" | sed -n 's/^v\([0-9]*\)\..*/\1/p')
[ "${major:-0}" -lt 26 ] || exit 0
echo "The checks cannot run, because they need Node.js 26 or later (found: $version). Install it from nodejs.org." >&2
exit 1
