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
	rowsWanted = flag.String("rows", "^(plain|priority 0|forked ahead|quorum|leader|replica|replica, .*sync)$",
		"only the rows of the tables whose names match; . for all")
	record = flag.Bool("record", false,
		"write what real clusters did into the tables of witness/cluster/patroni/eligibility/testdata")
)

const tablesDir = "../../witness/cluster/patroni/eligibility/testdata/"

// TestFailoverEligibility reproduces each row of followers.txt with the installed Patroni: the
// leader loses power, and either a replica takes over or none does. The test compares the table
// with the actual outcome, and with what package eligibility predicts from the keys in the store.
//
// The columns are the name, the settings, pg2 and pg3, followed by one pair (Patroni 3 and 4) each
// for the /sync key, the predicted candidates and the observed leader.
func TestFailoverEligibility(t *testing.T) {
	runTableRows(t, "followers.txt", func(t *testing.T, c *tableCluster, table *rowTable, row []string, column int) {
		c.applyRow(t, row[1], map[string]string{"pg2": row[2], "pg3": row[3]}, row[4+column])
		predicted := c.predictCandidates(t, row[2], row[3])
		newLeader := c.observeFailover(t, row[2], row[3])
		t.Logf("Patroni %v: Quorate predicted %s, and %s became the leader", c.version, predicted, newLeader)
		if want := row[6+column]; predicted != want {
			t.Errorf("the keys of a real cluster predict %s as the successor, but the table has %s", predicted, want)
		}
		if *record {
			table.setCell(t, row, 8+column, newLeader)
			return
		}
		recordedLeader, _, _ := strings.Cut(row[8+column], " ")
		// If the table allows several candidates, any of them may win the race.
		candidates := strings.Fields(row[6+column])
		isRecordConsistent := recordedLeader == "?" || slices.Contains(candidates, recordedLeader)
		isAllowedAlternative := slices.Contains(candidates, newLeader) && isRecordConsistent
		if newLeader != recordedLeader && !isAllowedAlternative {
			t.Errorf("%s led, the table has %s", newLeader, row[8+column])
		}
	})
}

// TestMemberHealthEndpoints checks, for each row of answers.txt, which load balancer health checks
// a real member answers with 200.
//
// The columns are the name, the settings and the member, followed by one pair (Patroni 3 and 4)
// each for the /sync key, the expected paths and the observed result.
func TestMemberHealthEndpoints(t *testing.T) {
	runTableRows(t, "answers.txt", func(t *testing.T, c *tableCluster, table *rowTable, row []string, column int) {
		name, words, _ := strings.Cut(row[2], " ")
		members := map[string]string{name: words}
		for _, other := range []string{"pg2", "pg3"} {
			if syncs := row[3+column]; other != name && syncs != "-" && !strings.Contains(syncs, other) {
				members[other] = "nosync=true" // Patroni could otherwise choose either replica.
			}
		}
		c.applyRow(t, row[1], members, row[3+column])
		want := strings.Fields(row[5+column])
		slices.Sort(want)
		var got []string
		err := lab.Poll(t.Context(), settleTimeout/4, "the answers of the table", func(ctx context.Context) error {
			got = nil
			for _, path := range eligibility.HealthCheckPaths {
				// No response counts as not 200.
				if status, _, _ := c.cluster.Get(ctx, c.roles[name], "/"+path, nil); status == 200 {
					got = append(got, path)
				}
			}
			slices.Sort(got)
			if !slices.Equal(got, want) {
				return fmt.Errorf("got status 200 for %v, but the table has %v", got, want)
			}
			return nil
		})
		seen := "yes"
		if err != nil {
			seen = strings.Join(got, " ")
		}
		if *record {
			table.setCell(t, row, 7+column, seen)
		} else if err != nil {
			t.Error(err)
		}
	})
}

// runTableRows calls runRow with a healthy cluster for each row that the -rows flag selects. The
// tables have pairs of columns for Patroni 3 and 4, and column is the offset (0 or 1) for the
// installed version.
func runTableRows(
	t *testing.T, file string, runRow func(t *testing.T, c *tableCluster, table *rowTable, row []string, column int),
) {
	t.Parallel()
	c, table := newFastTableCluster(t), openTable(t, tablesDir+file)
	column := 0
	if c.version[0] >= 4 {
		column = 1
	}
	for _, row := range table.rows {
		if regexp.MustCompile(*rowsWanted).MatchString(row[0]) {
			t.Run(row[0], func(t *testing.T) {
				c.restoreHealth(t)
				runRow(t, c, table, row, column)
			})
		}
	}
}

// openTable reads a table from witness/cluster/patroni/eligibility/testdata. Its columns are
// separated by "|".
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

// setCell changes one cell of a row in the table's file, and leaves the rest of the file unchanged.
func (r *rowTable) setCell(t *testing.T, row []string, column int, text string) {
	t.Helper()

	lines := strings.Split(lab.ReadFile(t, r.path), "\n")
	for i, line := range lines {
		cells := strings.Split(line, "|")
		if strings.TrimSpace(cells[0]) != row[0] {
			continue
		}
		if old, _, _ := strings.Cut(strings.TrimSpace(cells[column]), " "); old == text {
			return // This keeps any remark in the cell.
		}
		cells[column] = fmt.Sprintf(" %-*s", len(cells[column])-1, text)
		lines[i] = strings.TrimRight(strings.Join(cells, "|"), " ")
	}
	must.NoError(t, os.WriteFile(r.path, []byte(strings.Join(lines, "\n")), 0o644))
}
