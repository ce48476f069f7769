#!/usr/bin/env bash
# With hashicorp/raft-wal v0.4.2, each removal of entries from the end of the log costs a whole segment
# of disk space. Raft removes such entries when a former leader has an entry that was never committed.
#
# The library seals the last segment, however empty it is, and preallocates the next one. The sealed
# segment keeps its size until the log is compacted beyond it. With segments of 4 MiB, the output is:
#
#   10 entries, 11 segments, 44 MiB
#
# The script needs Go.
set -euo pipefail
t=$(mktemp -d)
trap 'rm -rf "$t"' EXIT
cd "$t"
cat >main.go <<'GO'
package main

import (
	"fmt"
	"log"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	store, err := wal.Open("log", wal.WithSegmentSize(4<<20))
	check(err)
	for i := uint64(1); i <= 10; i++ {
		check(store.StoreLogs([]*raft.Log{{Index: i, Term: i}, {Index: i + 1, Term: i}}))
		check(store.DeleteRange(i+1, i+1))
	}
	last, err := store.LastIndex()
	check(err)
	check(store.Close())
	fmt.Print(last)
}
GO
mkdir log
go mod init finding 2>/dev/null
go get github.com/hashicorp/raft-wal@v0.4.2 github.com/hashicorp/raft@v1.7.3 2>/dev/null
entries=$(go run .)
segments=(log/*.wal)
kib=$(du -ck "${segments[@]}" | tail -n 1 | cut -f 1)
result="$entries entries, ${#segments[@]} segments, $((kib / 1024)) MiB"
echo "$result"
[ "$result" = "10 entries, 11 segments, 44 MiB" ] || { echo "this has changed" >&2 && exit 1; }
