//go:build integration

package galera

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
)

// primaryViewPattern matches a primary component in a server's log. It captures the history, the
// sequence number, the number of nodes and the name of the first node.
var primaryViewPattern = regexp.MustCompile(
	`\sid: (\S+):(\d+)\s+status: primary\s[^(]*members\((\d+)\):\s+0: \S+, (\S+)`)

// checkOnePrimaryComponent reads all primary components from the logs of both servers. It returns an
// error if each node formed its own, without a common component between the two.
func checkOnePrimaryComponent(t testing.TB, members []*pairs.Member) error {
	type view struct {
		history, firstNode string
		seqno              int
		isAlone            bool
	}
	var views []view
	for _, m := range members {
		matches := primaryViewPattern.FindAllStringSubmatch(lab.ReadFile(t, m.Dir, "server.log"), -1)
		if len(matches) == 0 {
			t.Fatalf("the log of %s shows no primary component, so its format may have changed", m.Name)
		}
		for _, match := range matches {
			views = append(views, view{match[1], match[4], must.Get(strconv.Atoi(match[2]))(t), match[3] == "1"})
		}
	}
	slices.SortStableFunc(views, func(a, b view) int { return cmp.Compare(a.seqno, b.seqno) })
	for i, next := range views[1:] {
		last := views[i]
		isSplit := last.isAlone && next.isAlone && last.firstNode != next.firstNode
		if isSplit || last.history != next.history {
			return fmt.Errorf("there were two primary components: %+v and %+v", last, next)
		}
	}
	return nil
}

// checkNoWriteLost returns an error if the member lacks a write that either node has acknowledged.
func (s *service) checkNoWriteLost(t testing.TB, writes []pairs.Write, m *pairs.Member) error {
	rows := lab.WaitValue(t, lab.DefaultTimeout, "the rows of "+m.Name, func(ctx context.Context) ([]int64, error) {
		return s.Rows(ctx, m)
	})
	slices.Sort(rows)
	for _, w := range writes {
		if _, isStored := slices.BinarySearch(rows, w.Row); w.Acked && !isStored {
			return fmt.Errorf("%s lacks an acknowledged write: %+v", m.Name, w)
		}
	}
	return nil
}

// writeAndCut commits a row on m, and cuts its site off at the moment of the acknowledgment. The
// message that tells the other node about the commit is then still in transit.
func (s *service) writeAndCut(t testing.TB, wan *lab.WAN, m *pairs.Member, row int64) pairs.Write {
	must.NoError(t, s.Write(t.Context(), m, row))
	wan.Cut(t, m.Name)
	return pairs.Write{Row: row, Member: m.Name, Acked: true}
}

// slowLink leaves writeAndCut enough time on a busy machine.
var slowLink = lab.Link{RoundTrip: 600 * time.Millisecond}

// This is the negative control of both checkers, and runs without Quorate. It also shows why the
// agent does not use pc.bootstrap to replace a lost node: a node that becomes non-primary discards
// the last write sets, although the other node has acknowledged them.
func TestCheckersDetectManualBootstrap(t *testing.T) {
	t.Parallel()
	l, s := lab.Open(t), &service{}
	members := pairs.NewMembers(t, l)
	a, b := members[0], members[1]
	s.SetUp(t, a)
	s.SetUp(t, b)
	s.startCluster(t, members)
	wan := l.AddWAN(t, slowLink)
	wan.Place(t, a.Name, a.Host)
	writes := []pairs.Write{s.writeAndCut(t, wan, a, 1)}
	bootstrap := func(m *pairs.Member) {
		s.waitStatus(t, m, "wsrep_cluster_status", "non-Primary")
		s.execSQL(t, m, "SET GLOBAL wsrep_provider_options = 'pc.bootstrap=YES'")
		s.waitSynced(t, 1, m)
	}
	bootstrap(b)
	must.NoError(t, checkOnePrimaryComponent(t, members))
	if s.checkNoWriteLost(t, writes, b) == nil {
		t.Error("no lost write was detected after the bootstrap of a non-primary node")
	}
	bootstrap(a)
	must.NoError(t, s.checkNoWriteLost(t, writes, a))
	if checkOnePrimaryComponent(t, members) == nil {
		t.Error("two primary components were not detected")
	}
}
