//go:build integration

package mariadb

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"quorate/test/lab"
	"quorate/test/pairs"
)

func TestCampaignSynchronous(t *testing.T) {
	t.Parallel()
	pairs.Campaign(t, func() pairs.Options {
		return pairs.Options{Service: &service{driver: "synchronous: true, patience: 2s"}, Port: 3306}
	})
}

func TestCampaignAsynchronous(t *testing.T) {
	t.Parallel()
	pairs.Campaign(t, func() pairs.Options { return pairs.Options{Service: &service{}, Port: 3306, Exact: exact(t)} })
}

var lostRange = regexp.MustCompile(`transactions \d+-\d+-(\d+)(?: to \d+-\d+-(\d+))? `)

// exact wants each lost row in the copy that was kept, and the printed GTIDs to be those of just its rows: by their count, and by
// the printed command.
func exact(t *testing.T) func(pairs.Loss) error {
	return func(l pairs.Loss) error {
		var named []int64
		count := 0
		for _, text := range l.Printed {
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
		return lab.Unless(slices.Equal(named, slices.Sorted(slices.Values(l.Kept))) && count == len(named) && len(unnamed) == 0,
			fmt.Sprint(count, " GTIDs with the rows ", named))
	}
}
