package alert

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/test/must"
)

func TestUnstableClusterDoesNotEvictTheAlertsOfOthers(t *testing.T) {
	var b State
	addResolved := func(id uint64, cluster string) {
		assessment := Assessment{RootCause: fmt.Sprint("cluster/", cluster), Clusters: []string{cluster}}
		b.putAlert(&Alert{ID: id, NotificationType: NotificationResolved, Assessment: assessment})
		b.evictResolvedAlerts()
	}
	addResolved(1, "quiet")
	for id := uint64(2); id <= maxStoredAlerts+10; id++ {
		addResolved(id, "unstable")
	}

	must.Equal(t, b.alerts.Len(), maxStoredAlerts)
	if b.Alert(1) == nil {
		t.Error("the only alert of the quiet cluster was evicted")
	}
	if b.Alert(2) != nil {
		t.Error("the oldest alert of the unstable cluster was kept")
	}
}
