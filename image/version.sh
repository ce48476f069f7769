#!/usr/bin/env bash
# Prints the version of the source tree in the current directory, in the form NAME+TIME.
# Usage: image/version.sh NAME
#
# TIME determines the order of versions (see image/update). It has up to three fields, which are
# separated by dots. Trailing fields that are 0 are omitted.
#   1. The commit time in UTC.
#   2. The number of earlier commits with the same commit time, as happens after a rebase.
#   3. If the tree has uncommitted changes, the seconds from the commit to the last change of a file.
set -euo pipefail
newest_mtime() { { xargs -0r stat -c %Y 2>/dev/null || true; } | sort -n | tail -1; }
suffix=
if [ -e .git ]; then
	time=$(git log -1 --no-show-signature --format=%ct)
	same_second=$(($(git rev-list --count --max-age="$time" HEAD) - 1))
	if [ -n "$(git status --porcelain -uno; git ls-files -o --exclude-standard '*.go')" ]; then
		written=$({ git ls-files -z; git ls-files -zo --exclude-standard '*.go'; } | newest_mtime)
		suffix=.$same_second.$((written > time ? written - time : 1))
	elif [ "$same_second" -gt 0 ]; then
		suffix=.$same_second
	fi
else
	# In a tree from git archive, the modification time of each file is the commit time.
	time=$(find . -name '*.go' -not -path './out/*' -print0 | newest_mtime)
fi
echo "$1+$(date -u -d "@$time" +%Y%m%d%H%M%S)$suffix"
