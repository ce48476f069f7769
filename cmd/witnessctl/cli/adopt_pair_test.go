package cli

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/adopt"
)

func TestAdoptKeepsOnlyUsableSentinelName(t *testing.T) {
	for _, test := range []struct{ names, kept, warning string }{
		{"mymaster", "mymaster", ""},
		{"first second", "first", `master name "second" must switch to the name "first"`},
		{"taken", "", "Cluster queue already has the Sentinel master name taken"},
		{"cache:prod", "", `"cache:prod" is not valid`},
	} {
		p := &pairAdoption{sentinelNames: strings.Fields(test.names), found: &adopt.Cluster{}}
		p.found.Config.Clusters = []cluster.ClusterSpec{{Name: "cache"}}
		p.before.Clusters = []cluster.ClusterSpec{{Name: "queue"}}
		p.before.Clusters[0].SentinelName = "taken"
		p.keepSentinelName()
		must.Equal(t, p.found.Config.Clusters[0].SentinelName, test.kept, test.names)
		warnings := strings.Join(p.report.Warnings, "\n")
		must.Equal(t, warnings == "", test.warning == "", warnings)
		must.Contain(t, warnings, test.warning)
	}
}
