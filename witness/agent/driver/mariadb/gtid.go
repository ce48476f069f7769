package mariadb

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
)

// A MariaDB GTID has the form domain-server-sequence. An [api.Position] maps each history to the
// highest sequence number in it, and this driver uses "domain-server" as the history. The server ID
// is included because, after a failover, 0-1-13 and 0-2-13 are different transactions, and neither
// copy of the data covers the other. Within one copy, the sequence numbers of a domain only rise
// (gtid_strict_mode).

// unloggedHistory is the history that stands for tables that are older than the first GTID. Without
// it, a server with data but no GTID would look like an empty one.
const unloggedHistory = "unlogged"

// parsePosition parses comma-separated lists of GTIDs, as the server prints them. It keeps the
// highest sequence number of each history.
func parsePosition(lists ...string) api.Position {
	p := api.Position{}
	for gtid := range strings.SplitSeq(strings.Join(lists, ","), ",") {
		if dash := strings.LastIndexByte(gtid, '-'); dash > 0 {
			history := strings.TrimSpace(gtid[:dash])
			seq, _ := strconv.ParseUint(gtid[dash+1:], 10, 64) // The server wrote the number.
			p[history] = max(p[history], seq)
		}
	}
	return p
}

// mergePositions returns a new position with the highest sequence number of each history.
func mergePositions(all ...api.Position) api.Position {
	merged := api.Position{}
	for _, p := range all {
		for history, seq := range p {
			merged[history] = max(merged[history], seq)
		}
	}
	return merged
}

// domainOf returns the GTID domain of a history. For example, it returns "0" for "0-2".
func domainOf(history string) string {
	d, _, _ := strings.Cut(history, "-")
	return d
}

// lastSeqInDomain returns the highest sequence number that p has in the domain of history, from any
// server. history may also be a bare domain.
func lastSeqInDomain(p api.Position, history string) (last uint64) {
	for other, seq := range p {
		if domainOf(other) == domainOf(history) {
			last = max(last, seq)
		}
	}
	return last
}

// formatLastGTIDs returns the last GTID of each domain, separated by commas. This is the form in
// which the server and its tools accept a position. The result is "" if p has no GTID.
func formatLastGTIDs(p api.Position) string {
	last := map[string]string{}
	for _, history := range textutil.SortedKeys(p) {
		if seq := p[history]; seq > 0 && seq == lastSeqInDomain(p, history) && history != unloggedHistory {
			last[domainOf(history)] = fmt.Sprint(history, "-", seq)
		}
	}
	var gtids []string
	for _, d := range textutil.SortedKeys(last) {
		gtids = append(gtids, last[d])
	}
	return strings.Join(gtids, ",")
}

// commonPosition returns the position that both a and b have reached in each history.
func commonPosition(a, b api.Position) api.Position {
	both := api.Position{}
	for history, seq := range a {
		both[history] = min(seq, b[history])
	}
	return both
}

// formatExtraGTIDs lists the transactions that mine has and theirs lacks, as in "0-1-11 to 0-1-13".
// It returns "" if there are none.
//
// A history is not listed if theirs does not know it at all and it ended before the last common
// transaction. Such a history is older than the backup from which the other server was restored, so
// that server has its rows.
func formatExtraGTIDs(mine, theirs api.Position) string {
	both := commonPosition(mine, theirs)
	var ranges []string
	for _, history := range textutil.SortedKeys(mine) {
		last := mine[history]
		lastCommon := lastSeqInDomain(both, history)
		isCovered := last <= theirs[history]
		predatesBackup := theirs[history] == 0 && last < lastCommon
		if history == unloggedHistory || isCovered || predatesBackup {
			continue
		}
		first := min(lastCommon+1, last)
		for other, seq := range mine { // The range starts after any earlier transactions of another server.
			if domainOf(other) == domainOf(history) && seq < last {
				first = max(first, seq+1)
			}
		}
		text := fmt.Sprint(history, "-", first)
		if first != last {
			text += fmt.Sprint(" to ", history, "-", last)
		}
		ranges = append(ranges, text)
	}
	return strings.Join(ranges, ", ")
}

// inheritedHistories returns the entries of the primary's position (theirs) whose data a valid
// replica has although its own GTIDs (mine) do not show it. A restored backup contains the rows
// that earlier primaries wrote, but records only the last GTID. The replica adds these entries to
// its reported position, so that it does not appear to lack that data.
func inheritedHistories(mine, theirs api.Position) api.Position {
	older := api.Position{}
	for history, seq := range theirs {
		if history == unloggedHistory || mine[history] < seq && seq < lastSeqInDomain(mine, history) {
			older[history] = seq
		}
	}
	return older
}
