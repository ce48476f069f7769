package mariadb

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
)

// A GTID is domain-server-number. In a position its history is "domain-server": after a failover 0-1-13 and 0-2-13 are different
// transactions, and neither copy covers the other. Within one copy the numbers of a domain only rise (gtid_strict_mode).

// unlogged is the history of tables that are older than the first GTID. Without it a full copy would look like an empty one.
const unlogged = "unlogged"

// position reads lists of GTIDs, as the server prints them, and keeps the highest number of each history.
func position(lists ...string) api.Position {
	p := api.Position{}
	for gtid := range strings.SplitSeq(strings.Join(lists, ","), ",") {
		if dash := strings.LastIndexByte(gtid, '-'); dash > 0 {
			history := strings.TrimSpace(gtid[:dash])
			n, _ := strconv.ParseUint(gtid[dash+1:], 10, 64) // the server wrote it
			p[history] = max(p[history], n)
		}
	}
	return p
}

func merge(all ...api.Position) api.Position {
	sum := api.Position{}
	for _, p := range all {
		for history, n := range p {
			sum[history] = max(sum[history], n)
		}
	}
	return sum
}

func domain(history string) string {
	d, _, _ := strings.Cut(history, "-")
	return d
}

// head is the number of the last transaction in the domain of a history.
func head(p api.Position, history string) (last uint64) {
	for h, n := range p {
		if domain(h) == domain(history) {
			last = max(last, n)
		}
	}
	return last
}

// heads writes the last GTID of each domain, as the server and its tools take a position.
func heads(p api.Position) string {
	last := map[string]string{}
	for _, history := range textutil.SortedKeys(p) {
		if n := p[history]; n > 0 && n == head(p, history) && history != unlogged {
			last[domain(history)] = fmt.Sprint(history, "-", n)
		}
	}
	var gtids []string
	for _, d := range textutil.SortedKeys(last) {
		gtids = append(gtids, last[d])
	}
	return strings.Join(gtids, ",")
}

// shared is what two copies both have.
func shared(a, b api.Position) api.Position {
	both := api.Position{}
	for history, n := range a {
		both[history] = min(n, b[history])
	}
	return both
}

// beyond words the transactions of mine that are not in theirs, or returns "". A history that theirs does not know at all, and
// that ended before the last shared transaction, is older than their backup: its rows are there.
func beyond(mine, theirs api.Position) string {
	both := shared(mine, theirs)
	var ranges []string
	for _, history := range textutil.SortedKeys(mine) {
		last, parted := mine[history], head(both, history)
		if history == unlogged || last <= theirs[history] || theirs[history] == 0 && last < parted {
			continue
		}
		first := min(parted+1, last)
		for other, n := range mine { // another server's transactions may stand between
			if domain(other) == domain(history) && n < last {
				first = max(first, n+1)
			}
		}
		ranges = append(ranges, fmt.Sprint(history, "-", first)+textutil.Either(first == last, "", fmt.Sprint(" to ", history, "-", last)))
	}
	return strings.Join(ranges, ", ")
}

// inherited is what a true copy has without knowing: a backup brings the rows of earlier primaries, but only the last GTID.
func inherited(mine, theirs api.Position) api.Position {
	older := api.Position{}
	for history, n := range theirs {
		if history == unlogged || mine[history] < n && n < head(mine, history) {
			older[history] = n
		}
	}
	return older
}
