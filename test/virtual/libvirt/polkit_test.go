//go:build integration && vmclients

package libvirt

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/virtual/libvirtlab"
)

// TestLeastPrivilegeRole runs the polkit rules of the guide, with an account that has no shell.
func TestLeastPrivilegeRole(t *testing.T) {
	if !lab.IsFullRun() {
		t.Skip("a long test: set QUORATE_FULL=1")
	}
	l := lab.Open(t)
	e := &environment{client: l.AddHost(t, "client", 50)}
	e.Cluster = libvirtlab.Start(t, l, l.AddHost(t, "hv1", 41))
	hv := e.Hypervisors[0]
	listed, other := hv.StartGuest(t, "db1", ""), hv.StartGuest(t, "web1", "")
	hv.SetShell(t, "/usr/sbin/nologin")
	hv.EnablePolkit(t, lab.ReadFile(t, lab.ModuleRoot(t), "examples/fence-libvirt/50-quorate.rules"))

	settings := e.SSHSettings(t, listed.UUID)
	must.Equal(t, e.checkReadiness(t, settings).Placement.Hypervisor, "hv1")
	found := must.Get(e.openDevice(t, settings).FindVMs(t.Context(), fencing.VMQuery{Names: []string{"db1"}}))(t)
	must.Equal(t, len(found), 1)
	e.expectFenced(t, listed, settings)
	e.expectBooted(t, listed, settings)
	hv.Virsh(t, "managedsave", listed.Name)
	e.expectFenced(t, listed, settings)

	// The check cannot test the missing actions without stopping the guest, and must say so.
	denied := e.SSHSettings(t, other.UUID)
	bootID := other.BootID(t)
	must.Contain(t, fmt.Sprint(e.checkReadiness(t, denied).Unverified),
		"were not verified", "VM web1 on every hypervisor: `stop`, `start` and `hibernate` (org.libvirt.api.domain.*)")
	result := fencing.Off(t.Context(), e.openHost(t, denied), fencing.Timing{})
	must.Contain(t, result.Reason, "no fence device accepted the power-off", "the account lacks a privilege",
		"org.libvirt.api.domain.stop for the VM web1")
	other.WaitForWrite(t)
	must.Equal(t, other.BootID(t), bootID)
	_, err := hv.Exec(t.Context(), lab.Command{User: libvirtlab.User, Argv: []string{
		"virsh", "--connect", "qemu:///system", "define", lab.WriteFile(t, e.Dir, "db1.xml", listed.XML),
	}})
	must.Contain(t, fmt.Sprint(err), "access denied")
}
