#!/usr/bin/env bash
# Prints the version of the tree in the present folder, NAME+TIME: image/version.sh NAME.
# TIME gives the order (image/update): that of the commit, in UTC; then how many commits before
# it have the same second, as after a rebase; then, in a tree with changes, how many seconds
# after the commit a file was last written. What is 0 at the end is left out.
set -euo pipefail
newest() { { xargs -0r stat -c %Y 2>/dev/null || true; } | sort -n | tail -1; }
more=
if [ -e .git ]; then
	time=$(git log -1 --no-show-signature --format=%ct)
	same=$(($(git rev-list --count --max-age="$time" HEAD) - 1))
	if [ -n "$(git status --porcelain -uno; git ls-files -o --exclude-standard '*.go')" ]; then
		written=$({ git ls-files -z; git ls-files -zo --exclude-standard '*.go'; } | newest)
		more=.$same.$((written > time ? written - time : 1))
	elif [ "$same" -gt 0 ]; then
		more=.$same
	fi
else # git archive gives each file the time of the commit
	time=$(find . -name '*.go' -not -path './out/*' -print0 | newest)
fi
echo "$1+$(date -u -d "@$time" +%Y%m%d%H%M%S)$more"
