package check

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
)

func TestStorageReportsReachAllWitnessesAndExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr := newCheckerCluster(t, parseCheck("gluster hosts=h1"))
		report := api.StorageReport{Host: "h1", Driver: "gluster", State: api.StorageHealthy, HasQuorum: true}
		must.Equal(t, tr.observeKinds(time.Second), "stretch-storage-unknown")
		tr.checkers["w3"].RecordStorageReport("c", report)
		time.Sleep(3 * time.Second)
		// Passing the report between the witnesses must not extend its life.
		must.Equal(t, tr.observeKinds(28*time.Second), "- stretch-storage-unknown")

		report.State = api.StorageDown
		tr.checkers["w3"].RecordStorageReport("c", report)
		time.Sleep(3 * time.Second)
		tr.stopWitness("w3")
		tr.stops["w1"]()
		tr.startChecker(t, "w1") // The restarted witness gets the report from w2.
		time.Sleep(3 * time.Second)
		must.Equal(t, tr.observeKinds(time.Second), "stretch-storage-down")
	})
}
