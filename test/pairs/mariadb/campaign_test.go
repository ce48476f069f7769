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

// beside lets a sample run with the other tests. A whole campaign needs the machine.
func beside(t *testing.T) {
	if !pairs.IsFullRun() {
		t.Parallel()
	}
}

func TestCampaign(t *testing.T) {
	beside(t)
	pairs.RunCampaign(t,
		pairs.Variant{Name: "synchronous", Options: func() pairs.Options {
			return pairs.Options{Service: administered{&service{driver: "synchronous: true, synchronous_timeout: 2s"}}, Port: 3306}
		}},
		pairs.Variant{Name: "asynchronous", Options: func() pairs.Options {
			return pairs.Options{Service: administered{&service{}}, Port: 3306, CheckReportedLoss: exact(t)}
		}})
}

// gap is how many numbers a primary skips when it is promoted anew.
const gap = 1151

var lostRange = regexp.MustCompile(`transactions \d+-\d+-(\d+)(?: to \d+-\d+-(\d+))? `)

// exact wants each lost row in the copy that was kept, and the printed GTIDs to be those of just its rows: by their count, and by
// the printed command.
func exact(t *testing.T) func(pairs.Loss) error {
	return func(l pairs.Loss) error {
		var named []int64
		count := 0
		for _, text := range l.Reported {
			m := lostRange.FindStringSubmatch(text + " ")
			if m == nil {
				return fmt.Errorf("no transactions in %q", text)
			}
			first, _ := strconv.Atoi(m[1])
			last, _ := strconv.Atoi(m[2]) // none is 0
			count += max(last, first) - first + 1
			named = append(named, lostRows(t, strings.ReplaceAll(text, "/data/binlog", "/forked/binlog"))...)
		}
		slices.Sort(named)
		unnamed := slices.DeleteFunc(slices.Clone(l.Acked), func(row int64) bool { return slices.Contains(named, row) })
		return lab.ErrorUnless(slices.Equal(named, slices.Sorted(slices.Values(l.Diverged))) && (count-len(named))%gap == 0 && len(unnamed) == 0,
			fmt.Sprint(count, " GTIDs with the rows ", named))
	}
}
