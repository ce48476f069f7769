package cluster

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/witness/host"
)

func TestRoutingLosses(t *testing.T) {
	newSpec := func(sentinelName, method string) *ClusterSpec {
		spec := &ClusterSpec{Name: "shop", LeaseSpec: LeaseSpec{SentinelName: sentinelName}}
		if method != "" {
			spec.ServiceAddresses = []ServiceAddress{{Address: "192.0.2.10", Method: method}}
		}
		return spec
	}
	for _, c := range []struct {
		old, next *ClusterSpec
		want      string
	}{
		{newSpec("mymaster", MethodBGP), newSpec("mymaster", MethodBGP), ""},
		{newSpec("", ""), newSpec("mymaster", MethodBGP), ""},
		{newSpec("", MethodVIP), newSpec("", ""), ""},
		{newSpec("", MethodBGP), newSpec("", MethodVIP), "service address 192.0.2.10"},
		{newSpec("mymaster", ""), newSpec("", ""), "master name mymaster"},
		{newSpec("mymaster", ""), newSpec("other", ""), "master name mymaster"},
	} {
		l := clusterLosses{LossCollector: &host.LossCollector{}}
		l.addRoutingLosses(c.old, c.next)
		var got string
		for _, loss := range l.Losses {
			got += loss.Text
		}
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("from %+v to %+v: got %q, want %q", c.old, c.next, got, c.want)
		}
	}
}
