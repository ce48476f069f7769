//go:build integration && vmclients

package libvirt

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/vm"
	"github.com/quorate/quorate/fencing/vm/libvirt"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/virtual/libvirtlab"
)

// environment has two hypervisors, and a client from which the driver connects.
type environment struct {
	*libvirtlab.Cluster
	client   *lab.Host
	hv1, hv2 *libvirtlab.Hypervisor
}

func startEnvironment(t *testing.T) *environment {
	l := lab.Open(t)
	e := &environment{client: l.AddHost(t, "client", 50)}
	e.Cluster = libvirtlab.Start(t, l, l.AddHost(t, "hv1", 41), l.AddHost(t, "hv2", 42))
	e.hv1, e.hv2 = e.Hypervisors[0], e.Hypervisors[1]
	return e
}

// openDevice returns a new device. Unless the settings have a call_timeout, it gets one that
// tolerates a busy machine.
func (e *environment) openDevice(t *testing.T, settings map[string]string) *libvirt.Device {
	t.Helper()
	all := map[string]string{"call_timeout": "20s"}
	maps.Copy(all, settings)
	device := libvirt.New(must.Get(vm.ParseLibvirt(all, vm.ForSearch))(t).(*vm.LibvirtConfig))
	device.Dial = e.client.DialContext
	t.Cleanup(func() { _ = device.Close(context.Background()) })
	return device
}

func (e *environment) openHost(t *testing.T, settings map[string]string) fencing.Host {
	t.Helper()
	return fencing.Host{Name: "db1", Levels: []fencing.Level{{e.openDevice(t, settings)}}}
}

// expectFenced fences a guest, and checks that the guest has stopped.
func (e *environment) expectFenced(t *testing.T, guest *libvirtlab.Guest, settings map[string]string) {
	t.Helper()
	result := fencing.Off(t.Context(), e.openHost(t, settings), fencing.Timing{})
	must.Equal(t, result.Outcome, fencing.Confirmed, result.Reason)
	guest.ExpectStopped(t)
}

// expectBooted powers a guest on, and checks that the guest has booted instead of resuming.
func (e *environment) expectBooted(t *testing.T, guest *libvirtlab.Guest, settings map[string]string) {
	t.Helper()
	before := guest.BootID(t)
	result := fencing.On(t.Context(), e.openHost(t, settings), fencing.Timing{})
	must.Equal(t, result.Outcome, fencing.Confirmed, result.Reason)
	guest.WaitForWrite(t)
	if guest.BootID(t) == before {
		t.Error("the guest has resumed its memory instead of booting")
	}
}

// checkReadiness returns the readiness of a device, and fails the test if it has errors.
func (e *environment) checkReadiness(t *testing.T, settings map[string]string) fencing.Readiness {
	t.Helper()
	readiness := must.Get(e.openDevice(t, settings).Check(t.Context()))(t)
	must.Equal(t, readiness.Ready(), true, readiness.Errors)
	return readiness
}

// withSettings returns a copy of settings with the given names and values.
func withSettings(settings map[string]string, pairs ...string) map[string]string {
	settings = maps.Clone(settings)
	for pair := range slices.Chunk(pairs, 2) {
		settings[pair[0]] = pair[1]
	}
	return settings
}

func TestRealLibvirt(t *testing.T) {
	e := startEnvironment(t)
	t.Run("guests", func(t *testing.T) {
		for name, test := range map[string]func(*testing.T){
			"running": e.testRunning, "paused": e.testPaused, "saved": e.testSaved, "transient": e.testTransient,
			"bad input": e.testBadInput, "search": e.testSearch, "unlisted hypervisor": e.testUnlistedHypervisor,
		} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				test(t)
			})
		}
	})
	// These cases disturb a whole hypervisor.
	t.Run("migrated and daemons restarted", e.testMigrated)
	t.Run("one hypervisor down", e.testHypervisorDown)
}

func (e *environment) testRunning(t *testing.T) {
	guest := e.hv2.StartGuest(t, "running", "")
	ssh, tls := e.SSHSettings(t, guest.UUID), e.TLSSettings(t, guest.UUID)
	readiness := e.checkReadiness(t, ssh)
	must.Equal(t, readiness.Reading.State, fencing.PowerOn)
	must.Equal(t, readiness.Reading.Identity, "running "+guest.UUID)
	must.Equal(t, readiness.Placement.Hypervisor, "hv2")
	must.Equal(t, len(readiness.Warnings), 0, readiness.Warnings)
	guest.WaitForWrite(t)

	e.expectFenced(t, guest, ssh)
	readiness = e.checkReadiness(t, tls)
	must.Equal(t, readiness.Placement.Hypervisor, "")
	must.Equal(t, len(readiness.Unverified), 0, "polkit cannot restrict a TLS client")
	e.expectBooted(t, guest, tls)
	e.expectFenced(t, guest, tls)
}

func (e *environment) testPaused(t *testing.T) {
	guest := e.hv1.StartGuest(t, "paused", "")
	e.hv1.Virsh(t, "suspend", guest.Name)
	// This case also covers a password, and host keys of different types.
	settings := withSettings(e.SSHSettings(t, guest.UUID), "client_key", "", "password", libvirtlab.Password,
		"host_keys", e.hv1.KnownHostsLine(t, "ecdsa")+e.hv2.KnownHostsLine(t, "ed25519"))
	must.Equal(t, e.checkReadiness(t, settings).Reading.State, fencing.PowerTransition)
	e.expectFenced(t, guest, settings)
}

func (e *environment) testSaved(t *testing.T) {
	guest := e.hv1.StartGuest(t, "saved", "")
	settings := e.TLSSettings(t, guest.UUID)
	e.hv1.Virsh(t, "managedsave", guest.Name)
	readiness := e.checkReadiness(t, settings)
	must.Equal(t, readiness.Reading.State, fencing.PowerTransition)
	must.Contain(t, fmt.Sprint(readiness.Warnings), "virsh managedsave-remove saved")
	e.expectBooted(t, guest, settings)

	e.hv1.Virsh(t, "managedsave", guest.Name)
	e.expectFenced(t, guest, settings)
	// A plain start, as at the boot of the hypervisor, must not bring the old memory back.
	before := guest.BootID(t)
	e.hv1.Virsh(t, "start", guest.Name)
	guest.WaitForWrite(t)
	must.Equal(t, guest.BootID(t) != before, true, "the fenced guest has resumed its memory")
	e.hv1.Virsh(t, "destroy", guest.Name)
}

func (e *environment) testTransient(t *testing.T) {
	guest := e.hv2.StartGuest(t, "transient", "")
	e.hv2.Virsh(t, "undefine", guest.Name)
	settings := e.SSHSettings(t, guest.UUID)
	must.Contain(t, fmt.Sprint(e.checkReadiness(t, settings).Warnings), "the VM is transient")
	e.expectFenced(t, guest, settings)
	// Another device cannot tell the destroyed guest from one that runs elsewhere.
	result := fencing.Off(t.Context(), e.openHost(t, settings), fencing.Timing{})
	must.Equal(t, result.Outcome, fencing.Refused, result.Reason)
}

func (e *environment) testBadInput(t *testing.T) {
	guest := e.hv1.StartGuest(t, "untouched", "")
	defer e.hv1.Virsh(t, "destroy", guest.Name)
	ssh, tls := e.SSHSettings(t, guest.UUID), e.TLSSettings(t, guest.UUID)
	otherCert, otherKey := e.IssueClientCert(t, "other")
	wrongHostKey := strings.Replace(e.hv1.KnownHostsLine(t, "ed25519"), e.hv1.IP(), e.hv2.IP(), 1)
	for want, settings := range map[string]map[string]string{
		"Check `user`":  withSettings(ssh, "client_key", "", "password", "wrong-password"),
		"was rejected":  withSettings(ssh, "client_key", otherKey),
		"a passphrase":  withSettings(ssh, "client_key", "wrong-password"),
		"SSH host key":  withSettings(ssh, "host_keys", e.hv1.KnownHostsLine(t, "ed25519")+wrongHostKey),
		"virsh domuuid": withSettings(ssh, "uuid", libvirtlab.NewUUID()),
		"sshd cannot open /run/libvirt/libvirt-sock": withSettings(ssh, "user", libvirtlab.ReadOnlyUser),
		"the libvirt connection is read-only": withSettings(ssh, "user", libvirtlab.ReadOnlyUser,
			"url", e.URLs("qemu+ssh", "?socket="+libvirtlab.ReadOnlySocket)),
		"tls_allowed_dn_list": withSettings(tls, "client_cert", otherCert, "client_key", otherKey),
		"is not trusted":      withSettings(tls, "ca", otherCert),
	} {
		readiness, err := e.openDevice(t, settings).Check(t.Context())
		result := fencing.Off(t.Context(), e.openHost(t, settings), fencing.Timing{})
		showsSecret := strings.Contains(fmt.Sprint(readiness, err, result), "wrong-password")
		err = errors.Join(lab.CheckContains(fmt.Sprint(readiness.Errors), want),
			lab.ErrorUnless(result.Outcome == fencing.Refused, result.Reason),
			lab.ErrorUnless(!showsSecret, "a secret is shown"))
		if err != nil {
			t.Errorf("%s: %v", want, err)
		}
	}
	guest.WaitForWrite(t)
}

func (e *environment) testSearch(t *testing.T) {
	const mac, address = "52:54:00:ab:cd:01", "192.168.77.5"
	e.hv2.Virsh(t, "net-create", lab.WriteFile(t, e.Dir, "network.xml", `<network>
		<name>guests</name> <forward mode='open'/> <bridge name='br0' stp='off'/> <dns enable='no'/>
		<ip address='192.168.77.1' prefix='24'/>
	</network>`))
	guest := e.hv2.StartGuest(t, "search", `<interface type='network'>
		<source network='guests'/> <mac address='`+mac+`'/> <model type='virtio'/> <rom enabled='no'/>
	</interface>`)
	defer e.hv2.Virsh(t, "destroy", guest.Name)
	e.hv1.Define(t, guest.XML)
	// The guest has no network stack, so the test records the lease that its DHCP client would get.
	must.Get(e.hv2.Exec(t.Context(), lab.Command{
		Argv: []string{"tee", "/var/lib/libvirt/dnsmasq/br0.status"},
		Stdin: fmt.Sprintf(`[{"ip-address": %q, "mac-address": %q, "expiry-time": %d}]`,
			address, mac, time.Now().Add(time.Hour).Unix()),
	}))(t)

	want := fmt.Sprint([]fencing.VM{{
		Name: guest.Name, Settings: map[string]string{"uuid": guest.UUID}, Addresses: []string{address},
		MACs: []string{mac}, State: fencing.PowerOn, Placement: fencing.Placement{Hypervisor: "hv2"},
	}})
	device := e.openDevice(t, e.SSHSettings(t, ""))
	for _, query := range []fencing.VMQuery{
		{Names: []string{"SEARCH"}}, {MACs: []string{mac}}, {Addresses: []string{address}},
	} {
		must.Equal(t, fmt.Sprint(must.Get(device.FindVMs(t.Context(), query))(t)), want, query)
	}
	must.Equal(t, len(must.Get(device.FindVMs(t.Context(), fencing.VMQuery{}))(t)), 0)
}

func (e *environment) testUnlistedHypervisor(t *testing.T) {
	guest := e.hv1.StartGuest(t, "unlisted", "")
	e.hv2.Define(t, guest.XML)
	e.hv1.Migrate(t, guest.Name, e.hv2)
	settings := e.TLSSettings(t, guest.UUID)
	onlySource := withSettings(settings, "url", "qemu+tls://"+e.hv1.IP()+"/system")
	readiness, _ := e.openDevice(t, onlySource).Check(t.Context())
	must.Contain(t, fmt.Sprint(readiness.Errors), "the VM has migrated away from "+e.hv1.IP())
	result := fencing.Off(t.Context(), e.openHost(t, onlySource), fencing.Timing{})
	must.Equal(t, result.Outcome, fencing.Refused, result.Reason)
	must.Equal(t, errors.Is(e.openDevice(t, onlySource).On(t.Context()), fencing.ErrPermanent), true)
	guest.WaitForWrite(t)

	// The reason "destroyed" on the target explains the migration to a device without any history.
	placement := e.checkReadiness(t, settings).Placement
	e.expectFenced(t, guest, settings)
	must.Equal(t, e.checkReadiness(t, settings).Reading.State, fencing.PowerOff)

	// Without that reason, only the last placement tells this case from the first one.
	e.hv2.Virsh(t, "undefine", guest.Name)
	device := e.openDevice(t, settings)
	_, err := device.Read(t.Context())
	must.Contain(t, fmt.Sprint(err), "the VM has migrated away")
	device.RecallVM(fencing.VMHistory{Hypervisor: placement.Hypervisor})
	must.Equal(t, must.Get(device.Read(t.Context()))(t).State, fencing.PowerOff)
}

func (e *environment) testMigrated(t *testing.T) {
	guest := e.hv1.StartGuest(t, "migrated", "")
	e.hv1.Migrate(t, guest.Name, e.hv2)
	settings := e.SSHSettings(t, guest.UUID)
	connected := e.openDevice(t, settings)
	must.Contain(t, must.Get(connected.Read(t.Context()))(t).Raw, "shut off (migrated)")

	e.hv1.RestartDaemon(t, "")
	e.hv2.RestartDaemon(t, "")
	guest.WaitForWrite(t)
	reading := must.Get(connected.Read(t.Context()))(t)
	must.Equal(t, reading.Raw, e.hv1.IP()+": shut off, "+e.hv2.IP()+": running")
	must.Equal(t, e.checkReadiness(t, settings).Placement.Hypervisor, "hv2")
	e.expectFenced(t, guest, settings)
}

func (e *environment) testHypervisorDown(t *testing.T) {
	guest := e.hv2.StartGuest(t, "down", "")
	e.hv1.Define(t, guest.XML)
	settings := e.TLSSettings(t, guest.UUID)
	e.hv1.Virsh(t, "autostart", guest.Name)
	must.Contain(t, fmt.Sprint(e.checkReadiness(t, settings).Warnings), "virsh autostart --disable down")
	e.hv1.Virsh(t, "autostart", "--disable", guest.Name)
	survivor := e.hv1.StartGuest(t, "survivor", "")
	defer e.hv1.Virsh(t, "destroy", survivor.Name)

	e.hv2.Kill(t)
	elsewhere, _ := e.openDevice(t, withSettings(settings, "uuid", survivor.UUID, "call_timeout", "3s")).
		Check(t.Context())
	must.Equal(t, elsewhere.Placement.Hypervisor, "hv1", elsewhere.Errors)
	impatient := withSettings(settings, "call_timeout", "1s")
	readiness, _ := e.openDevice(t, impatient).Check(t.Context())
	must.Contain(t, fmt.Sprint(readiness.Errors), "until every hypervisor responds", e.hv2.IP())
	result := fencing.Off(t.Context(), e.openHost(t, impatient), fencing.Timing{})
	must.Equal(t, result.Outcome, fencing.Refused, result.Reason)
	must.Equal(t, errors.Is(e.openDevice(t, impatient).On(t.Context()), fencing.ErrNotSent), true)

	e.hv2.Revive(t)
	e.expectFenced(t, guest, settings)
}
