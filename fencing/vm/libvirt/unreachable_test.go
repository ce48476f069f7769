//go:build integration && vmclients

package libvirt

import (
	"testing"
	"time"

	"github.com/quorate/quorate/fencing/vm/libvirt/fakelibvirt"
	"github.com/quorate/quorate/test/must"
)

func TestUnreachableHypervisorIsReportedOnlyIfTheVMCanRunNowhereElse(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*fixture)
		want    string
	}{
		"its hypervisor is lost":     {func(f *fixture) { f.hv1.Partition(time.Hour) }, "hv1"},
		"another hypervisor is lost": {func(f *fixture) { f.hv2.Partition(time.Hour) }, ""},
		"two hypervisors are lost": {func(f *fixture) {
			f.hv1.Partition(time.Hour)
			f.hv2.Partition(time.Hour)
		}, ""},
		"it has migrated": {func(f *fixture) {
			f.hv1.BeginMigration(f.hv2).AdvanceTo(fakelibvirt.Confirmed)
			f.hv1.Partition(time.Hour)
		}, ""},
		"it is saved on another hypervisor": {func(f *fixture) {
			f.hv1.ManagedSave()
			f.hv2.Partition(time.Hour)
		}, ""},
	} {
		runWithFixture(t, func(t *testing.T, f *fixture) {
			c.prepare(f)
			ready, _ := f.openDevice(f.Hosts...).Check(t.Context())
			must.Equal(t, ready.UnreachableHypervisor, c.want, name)
		})
	}
}
