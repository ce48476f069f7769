//go:build integration

package patroni

import (
	"context"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/cluster/patroni/eligibility"
)

var (
	rowsWanted = flag.String("rows", "^(plain|priority 0|forked ahead|quorum|leader|replica|replica, .*sync)$", "only the rows of the tables whose names match; . for all")
	record     = flag.Bool("record", false, "write what real clusters did into the tables of witness/cluster/patroni/eligibility/testdata")
)

const tables = "../../witness/cluster/patroni/eligibility/testdata/"

// TestWhoFollows plays each row of the table of followers with this machine's Patroni: the leader loses its power, and
// somebody follows or nobody does. What our own rules say of the keys in the store is compared with both.
func TestWhoFollows(t *testing.T) {
	play(t, "followers.txt", func(t *testing.T, c *cast, table *rowTable, row []string, column int) {
		c.stage(t, row[1], map[string]string{"pg2": row[2], "pg3": row[3]}, row[4+column])
		say := c.mayFollow(t, row[2], row[3])
		led := c.powerLoss(t, row[2], row[3])
		t.Logf("Patroni %v: we say %s, and %s led", c.version, say, led)
		if want := row[6+column]; say != want {
			t.Errorf("by the keys of a real cluster %s may follow, the table says %s", say, want)
		}
		if *record {
			table.set(t, row, 8+column, led)
			return
		}
		seen, _, _ := strings.Cut(row[8+column], " ")
		if may := strings.Fields(row[6+column]); led != seen && !(slices.Contains(may, led) && (seen == "?" || slices.Contains(may, seen))) {
			t.Errorf("%s led, the table has %s", led, row[8+column])
		}
	})
}

// TestAnswersOfMembers asks real members what they tell load balancers, for each row of that table.
func TestAnswersOfMembers(t *testing.T) {
	play(t, "answers.txt", func(t *testing.T, c *cast, table *rowTable, row []string, column int) {
		name, words, _ := strings.Cut(row[2], " ")
		members := map[string]string{name: words}
		for _, other := range []string{"pg2", "pg3"} {
			if syncs := row[3+column]; other != name && syncs != "-" && !strings.Contains(syncs, other) {
				members[other] = "nosync=true" // Patroni could take either
			}
		}
		c.stage(t, row[1], members, row[3+column])
		want := strings.Fields(row[5+column])
		slices.Sort(want)
		var got []string
		err := lab.Poll(t.Context(), settleBound/4, "the answers of the table", func(ctx context.Context) error {
			got = nil
			for _, path := range eligibility.HealthCheckPaths {
				if status, _, _ := c.cluster.Get(ctx, c.roles[name], "/"+path, nil); status == 200 { // nobody answers: not 200
					got = append(got, path)
				}
			}
			if slices.Sort(got); !slices.Equal(got, want) {
				return fmt.Errorf("200 for %v, the table says %v", got, want)
			}
			return nil
		})
		seen := "yes"
		if err != nil {
			seen = strings.Join(got, " ")
		}
		if *record {
			table.set(t, row, 7+column, seen)
		} else if err != nil {
			t.Error(err)
		}
	})
}

// play plays the rows that are wanted, each with a healthy cluster. Column is 1 if a row's columns for Patroni 4 count, else 0.
func play(t *testing.T, file string, one func(t *testing.T, c *cast, table *rowTable, row []string, column int)) {
	t.Parallel()
	c, table := quickCast(t), openTable(t, tables+file)
	column := 0
	if c.version[0] >= 4 {
		column = 1
	}
	for _, row := range table.rows {
		if regexp.MustCompile(*rowsWanted).MatchString(row[0]) {
			t.Run(row[0], func(t *testing.T) {
				c.reset(t)
				one(t, c, table, row, column)
			})
		}
	}
}

// openTable reads a table of witness/cluster/patroni/eligibility/testdata: text whose columns are parted by "|".
func openTable(t *testing.T, path string) *rowTable {
	t.Helper()

	table := &rowTable{path: path}
	for line := range strings.Lines(lab.ReadFile(t, path)) {
		if strings.HasPrefix(line, "#") || strings.TrimSpace(line) == "" {
			continue
		}
		row := strings.Split(line, "|")
		for i := range row {
			row[i] = strings.TrimSpace(row[i])
		}
		table.rows = append(table.rows, row)
	}
	return table
}

type rowTable struct {
	path string
	rows [][]string
}

// set changes one column of a row in the file, and leaves the others as they are.
func (r *rowTable) set(t *testing.T, row []string, column int, text string) {
	t.Helper()

	lines := strings.Split(lab.ReadFile(t, r.path), "\n")
	for i, line := range lines {
		cells := strings.Split(line, "|")
		if strings.TrimSpace(cells[0]) != row[0] {
			continue
		}
		if old, _, _ := strings.Cut(strings.TrimSpace(cells[column]), " "); old == text {
			return // and its remark stays
		}
		cells[column] = fmt.Sprintf(" %-*s", len(cells[column])-1, text)
		lines[i] = strings.TrimRight(strings.Join(cells, "|"), " ")
	}
	must.NoError(t, os.WriteFile(r.path, []byte(strings.Join(lines, "\n")), 0o644))
}
