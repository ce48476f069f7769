package qnetd

import (
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

func TestUnauthenticatedConnectionsMetricName(t *testing.T) {
	var names string
	for _, c := range new(newMetrics(&Server{})).allCollectors() {
		names += c.(prometheus.Metric).Desc().String()
	}
	for _, name := range []string{"quorate_qnetd_unauthenticated_connections"} {
		if !strings.Contains(names, `fqName: "`+name+`"`) {
			t.Errorf("no %s in %s", name, names)
		}
	}
}
