package stretch

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/host"
)

func TestCombine(t *testing.T) {
	hosts := []host.Host{{Name: "a"}, {Name: "b"}, {Name: "c", Addresses: []string{"fd00:0::3"}}}
	layout := api.StorageLayout{ID: "1", Groups: []api.StorageGroup{{Quorum: 2, Members: []api.StorageMember{
		{Address: "a", Votes: 1}, {Address: "b.example.org", Votes: 1}, {Address: "fd00::3", Votes: 1},
	}}}}
	// Each report has the form HOST STATE AGE [SECONDS_WITHOUT_QUORUM [STORAGE_ID]].
	for _, c := range []struct{ name, reports, want string }{
		{"one agent is enough", "a healthy 1, b unknown 0", "healthy"},
		{"a healthy report expires", "a healthy 31", "unknown"},
		{"a slow query keeps a problem visible", "a degraded 80", "degraded"},
		{"a problem expires", "a degraded 91", "unknown"},
		{"all queries fail", "a unknown 1, b unknown 1", "unknown"},
		{"a failed host was healthy", "a degraded 1, b healthy 9", "degraded"},
		{"the hosts disagree", "a healthy 1, b degraded 9", "degraded"},
		{"one host is isolated", "a degraded 5, c no-quorum 1 20", "degraded"},
		{"only the isolated host has noticed", "a healthy 5, c no-quorum 1 20", "degraded"},
		{"the quorum was seen only before the failure", "a healthy 20, c no-quorum 1 10", "unknown"},
		{"only a minority reports", "c no-quorum 1 100", "suspect"},
		{"a majority has no quorum", "a healthy 20, b no-quorum 1 5, c no-quorum 1 5", "down"},
		{"a second host fails", "a degraded 20, b no-quorum 1 5, c no-quorum 1 500", "down"},
		{"the quorum has returned", "a degraded 1, b no-quorum 5 50, c no-quorum 5 50", "degraded"},
		{"one host sees split-brain", "a degraded 1, b split-brain 5", "split-brain"},
		{"an agent checks another volume", "a healthy 1 0 2, b healthy 5", "unknown"},
		{"an unlisted host reports", "x healthy 1", "unknown"},
	} {
		reports := map[string]Report{}
		for text := range strings.SplitSeq(c.reports, ",") {
			r := Report{StorageReport: api.StorageReport{Layout: layout}}
			_, _ = fmt.Sscan(text, &r.Host, &r.State, &r.Age, &r.NoQuorumFor, &r.Layout.ID)
			r.Age *= time.Second
			r.HasQuorum = r.State != api.StorageNoQuorum && r.State != api.StorageUnknown
			reports[r.Host] = r
		}
		must.Equal(t, Combine(hosts, reports, 10*time.Second).State, c.want, c.name)
	}
}
