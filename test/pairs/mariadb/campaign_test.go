//go:build integration

package mariadb

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/pairs"
)

// parallelUnlessFullRun lets a test run in parallel with others, except in a full run. A full
// campaign needs the whole machine.
func parallelUnlessFullRun(t *testing.T) {
	if !pairs.IsFullRun() {
		t.Parallel()
	}
}

// TestCampaign injects random faults into a synchronous and an asynchronous pair. Only the
// asynchronous pair may lose rows, and each loss must be reported exactly.
func TestCampaign(t *testing.T) {
	parallelUnlessFullRun(t)
	pairs.RunCampaign(t,
		pairs.Variant{Name: "synchronous", Options: func() pairs.Options {
			return pairs.Options{
				Service: administeredService{&service{driverKeys: "synchronous: true, synchronous_timeout: 2s"}},
				Port:    3306,
			}
		}},
		pairs.Variant{Name: "asynchronous", Options: func() pairs.Options {
			return pairs.Options{
				Service:           administeredService{&service{}},
				Port:              3306,
				CheckReportedLoss: newLossChecker(t),
			}
		}})
}

// promotionGTIDGap is how many GTID sequence numbers a primary skips when it is promoted again.
const promotionGTIDGap = 1151

var lostRangePattern = regexp.MustCompile(`transactions \d+-\d+-(\d+)(?: to \d+-\d+-(\d+))? `)

// newLossChecker returns a function that checks the witnesses' report of a data loss. The reported
// GTIDs must cover exactly the rows that only the former primary had, including every lost
// acknowledged row. The function compares the number of GTIDs, and runs the reported mariadb-binlog
// command on the binary logs that were kept from before the rebuild.
func newLossChecker(t *testing.T) func(pairs.Loss) error {
	return func(loss pairs.Loss) error {
		var reportedRows []int64
		gtidCount := 0
		for _, text := range loss.Reported {
			m := lostRangePattern.FindStringSubmatch(text + " ")
			if m == nil {
				return fmt.Errorf("no transactions in %q", text)
			}
			first, _ := strconv.Atoi(m[1])
			last, _ := strconv.Atoi(m[2]) // A single GTID has no end of the range, which gives 0.
			gtidCount += max(last, first) - first + 1
			reportedRows = append(reportedRows,
				lostRows(t, strings.ReplaceAll(text, "/data/binlog", "/forked/binlog"))...)
		}
		slices.Sort(reportedRows)
		unreportedAcked := slices.DeleteFunc(slices.Clone(loss.Acked), func(row int64) bool {
			return slices.Contains(reportedRows, row)
		})
		rowsMatch := slices.Equal(reportedRows, slices.Sorted(slices.Values(loss.Diverged)))
		countMatches := (gtidCount-len(reportedRows))%promotionGTIDGap == 0
		isExact := rowsMatch && countMatches && len(unreportedAcked) == 0
		return lab.ErrorUnless(isExact, fmt.Sprint(gtidCount, " GTIDs with the rows ", reportedRows))
	}
}
