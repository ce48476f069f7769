//go:build integration && vmclients

package libvirt

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/vm"
	"github.com/quorate/quorate/fencing/vm/libvirt/fakelibvirt"
	"github.com/quorate/quorate/fencing/vm/vmtest"
	"github.com/quorate/quorate/test/must"
)

// fixture is a set of fake hypervisors that are reachable in virtual time.
type fixture struct {
	*fakelibvirt.Cluster
	hv1, hv2  *fakelibvirt.Host
	listeners map[string]*vmtest.Listener
}

// newFixture returns at least two hypervisors. The VM is defined and running on the first one.
func newFixture(names ...string) *fixture {
	f := &fixture{Cluster: fakelibvirt.New(names...), listeners: map[string]*vmtest.Listener{}}
	for _, h := range f.Hosts {
		listener := vmtest.NewListener()
		f.listeners[h.Name+":16509"] = listener
		h.Serve(listener)
	}
	f.hv1, f.hv2 = f.Hosts[0], f.Hosts[1]
	f.hv1.Define()
	f.hv1.Start()
	return f
}

// openDevice returns a new device whose settings list the given hypervisors.
func (f *fixture) openDevice(hosts ...*fakelibvirt.Host) *Device {
	urls := ""
	for _, h := range hosts {
		urls += " qemu+tcp://" + h.Name + "/system"
	}
	settings := map[string]string{"url": urls, "uuid": fakelibvirt.UUID, "insecure": "true"}
	config, err := vm.ParseLibvirt(settings, vm.ForFencing)
	if err != nil {
		panic(err)
	}
	device := New(config.(*vm.LibvirtConfig))
	device.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		return f.listeners[address].Dial(ctx, network, address)
	}
	return device
}

func hostWith(device fencing.Device) fencing.Host {
	return fencing.Host{Name: "db1", Levels: []fencing.Level{{device}}}
}

// expectOutcome fences the VM with a new device. A confirmed VM must be unable to write.
func (f *fixture) expectOutcome(t *testing.T, want fencing.Outcome) fencing.Result {
	t.Helper()
	result := fencing.Off(t.Context(), hostWith(f.openDevice(f.Hosts...)), fencing.Timing{})
	if result.Outcome != want || (want == fencing.Confirmed && f.CanWrite()) {
		t.Errorf("the outcome is %s, want %s. The VM can write: %t.\n%s\n%s",
			result.Outcome, want, f.CanWrite(), result.Reason, f.Trace())
	}
	return result
}

// runWithFixture runs a test in virtual time, with two hypervisors.
func runWithFixture(t *testing.T, test func(*testing.T, *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture("hv1", "hv2")
		defer f.Close()
		test(t, f)
	})
}

// interceptOnce calls action before the first call of a procedure, and injects its fault.
func interceptOnce(h *fakelibvirt.Host, procedure fakelibvirt.Procedure, action func() fakelibvirt.Fault) {
	isDone := false
	h.Intercept = func(called fakelibvirt.Procedure) fakelibvirt.Fault {
		if called != procedure || isDone {
			return fakelibvirt.Fault{}
		}
		isDone = true
		return action()
	}
}

// failAlways makes every call of a procedure fail.
func failAlways(h *fakelibvirt.Host, procedure fakelibvirt.Procedure, code fakelibvirt.ErrorCode) {
	h.Intercept = func(called fakelibvirt.Procedure) fakelibvirt.Fault {
		if called != procedure {
			return fakelibvirt.Fault{}
		}
		return fakelibvirt.Fault{Error: code}
	}
}

func TestEveryStateIsFenced(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*fixture)
		want    fencing.PowerState
	}{
		"running":          {func(*fixture) {}, fencing.PowerOn},
		"paused":           {func(f *fixture) { f.hv1.Pause() }, fencing.PowerTransition},
		"suspended to RAM": {func(f *fixture) { f.hv1.SuspendToRAM() }, fencing.PowerTransition},
		"saved":            {func(f *fixture) { f.hv1.ManagedSave() }, fencing.PowerTransition},
		"shut off":         {func(f *fixture) { f.hv1.ShutDown() }, fencing.PowerOff},
		"transient":        {func(f *fixture) { f.hv1.Undefine() }, fencing.PowerOn},
		"frozen":           {func(f *fixture) { f.hv1.SetStopBehavior(fakelibvirt.Frozen) }, fencing.PowerOn},
		"running twice":    {func(f *fixture) { f.hv2.Define(); f.hv2.Start() }, fencing.PowerOn},
		"migrated, and the reason forgotten": {func(f *fixture) {
			f.hv1.BeginMigration(f.hv2).AdvanceTo(fakelibvirt.Confirmed)
			f.hv1.RestartDaemon(0)
		}, fencing.PowerOn},
		"started by a reboot": {func(f *fixture) { f.hv1.EnableAutostart(); f.hv1.Reboot(0) }, fencing.PowerOn},
	} {
		t.Run(name, func(t *testing.T) {
			runWithFixture(t, func(t *testing.T, f *fixture) {
				c.prepare(f)
				must.Equal(t, must.Get(f.openDevice(f.Hosts...).Read(t.Context()))(t).State, c.want)
				f.expectOutcome(t, fencing.Confirmed)
			})
		})
	}
}

// The migration is in one phase when the power-off starts. It reaches a later phase after the
// target has executed its command, and before the source executes its own.
func TestFencingInTheMiddleOfAMigration(t *testing.T) {
	for first := fakelibvirt.Begun; first <= fakelibvirt.Confirmed; first++ {
		for second := first; second <= fakelibvirt.Confirmed; second++ {
			t.Run(fmt.Sprint(first, " then ", second), func(t *testing.T) {
				runWithFixture(t, func(t *testing.T, f *fixture) {
					migration := f.hv1.BeginMigration(f.hv2)
					migration.AdvanceTo(first)
					interceptOnce(f.hv1, fakelibvirt.Destroy, func() fakelibvirt.Fault {
						time.Sleep(time.Second)
						migration.AdvanceTo(second)
						return fakelibvirt.Fault{}
					})
					f.expectOutcome(t, fencing.Confirmed)
					migration.AdvanceTo(fakelibvirt.Confirmed)
					must.Equal(t, f.CanWrite(), false, f.Trace())
				})
			})
		}
	}
}

func TestDestroyedSourceIsNotOffWhileTheTargetTakesOver(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		migration := f.hv1.BeginMigration(f.hv2)
		migration.AdvanceTo(fakelibvirt.Transferred)
		failAlways(f.hv2, fakelibvirt.Destroy, fakelibvirt.InternalError)
		device := f.openDevice(f.Hosts...)
		must.NoError(t, device.Off(t.Context()))
		migration.AdvanceTo(fakelibvirt.Confirmed)
		must.Equal(t, must.Get(device.Read(t.Context()))(t).Raw, "hv1: shut off (destroyed), hv2: running")
		f.expectOutcome(t, fencing.Unknown)
	})
}

func TestMigrationBetweenTwoResponsesIsNotOff(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		interceptOnce(f.hv1, fakelibvirt.GetState, func() fakelibvirt.Fault {
			time.Sleep(time.Second) // hv2 responds in the meantime.
			f.hv1.BeginMigration(f.hv2).AdvanceTo(fakelibvirt.Confirmed)
			return fakelibvirt.Fault{}
		})
		must.Equal(t, must.Get(f.openDevice(f.Hosts...).Read(t.Context()))(t).State, fencing.PowerOn)
	})
}

func TestUnreachableHypervisorPreventsTheConfirmation(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		f.hv2.Partition(time.Hour)
		must.Contain(t, f.expectOutcome(t, fencing.Unknown).Reason,
			"the VM has been stopped on hv1, but it is not confirmed off until hv2 responds", "raise `call_timeout`")
		must.Equal(t, f.hv1.IsRunning(), false, "the reachable hypervisor must get the command")

		started := time.Now()
		must.Contain(t, f.expectOutcome(t, fencing.Refused).Reason, "stopped on hv1", "raise `call_timeout`")
		must.Equal(t, time.Since(started) < 5*time.Second, true, "the next fencing level must start within 5 s")
		must.Equal(t, errors.Is(f.openDevice(f.Hosts...).On(t.Context()), fencing.ErrNotSent), true)
		must.Equal(t, f.hv1.IsRunning(), false)
	})
}

func TestBlockedStorageIsNeverConfirmed(t *testing.T) {
	for _, behavior := range []fakelibvirt.StopBehavior{fakelibvirt.StallsAndSucceeds, fakelibvirt.StallsAndFails} {
		runWithFixture(t, func(t *testing.T, f *fixture) {
			f.hv1.SetStopBehavior(behavior)
			device := f.openDevice(f.Hosts...)
			must.Equal(t, fencing.Off(t.Context(), hostWith(device), fencing.Timing{}).Outcome, fencing.Unknown)
			f.expectOutcome(t, fencing.Refused)

			time.Sleep(time.Minute) // libvirt gives up, and responds again.
			reading := must.Get(device.Read(t.Context()))(t)
			must.Equal(t, f.CanWrite(), true)
			must.Equal(t, reading.State != fencing.PowerOff, true, behavior, reading.Raw)
		})
	}
}

func TestLostResponseIsConfirmedByReadings(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		interceptOnce(f.hv1, fakelibvirt.Destroy, func() fakelibvirt.Fault {
			return fakelibvirt.Fault{LoseResponse: true}
		})
		f.expectOutcome(t, fencing.Confirmed)
	})
}

func TestErrorsAreNotOff(t *testing.T) {
	for _, procedure := range []fakelibvirt.Procedure{
		fakelibvirt.LookupByUUID, fakelibvirt.GetState, fakelibvirt.HasManagedSaveImage, fakelibvirt.ManagedSaveRemove,
	} {
		runWithFixture(t, func(t *testing.T, f *fixture) {
			f.hv1.ManagedSave()
			failAlways(f.hv1, procedure, fakelibvirt.InternalError)
			result := fencing.Off(t.Context(), hostWith(f.openDevice(f.Hosts...)), fencing.Timing{})
			if result.Outcome == fencing.Confirmed {
				t.Errorf("the VM is confirmed off although the procedure %d fails", procedure)
			}
		})
	}
}

func TestVMThatLeftTheListedHypervisorsIsNotOff(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		migration := f.hv1.BeginMigration(f.hv2)
		migration.Persistent = true
		interceptOnce(f.hv1, fakelibvirt.Destroy, func() fakelibvirt.Fault {
			migration.AdvanceTo(fakelibvirt.Confirmed)
			return fakelibvirt.Fault{}
		})
		result := fencing.Off(t.Context(), hostWith(f.openDevice(f.hv1)), fencing.Timing{})
		must.Contain(t, result.Reason, "no hypervisor has a VM with the UUID")
	})
}

func TestAmbiguousUUIDIsRefused(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		f.hv2.Define()
		f.hv2.Rename("copy")
		must.Contain(t, f.expectOutcome(t, fencing.Refused).Reason, "db1 on hv1 and the VM copy on hv2")
		readiness, _ := f.openDevice(f.Hosts...).Check(t.Context())
		must.Contain(t, fmt.Sprint(readiness.Errors), "is ambiguous")
		must.Equal(t, f.hv1.IsRunning(), true)
	})
}

func TestMissingPrivilegeIsPermanent(t *testing.T) {
	for procedure, want := range map[fakelibvirt.Procedure]string{
		fakelibvirt.Destroy:           "org.libvirt.api.domain.stop for the VM db1",
		fakelibvirt.ManagedSaveRemove: "org.libvirt.api.domain.hibernate for the VM db1",
		fakelibvirt.GetState:          "domain.read",
	} {
		runWithFixture(t, func(t *testing.T, f *fixture) {
			f.hv1.ManagedSave()
			failAlways(f.hv1, procedure, fakelibvirt.AccessDenied)
			must.Contain(t, f.expectOutcome(t, fencing.Refused).Reason, "lacks a privilege", want)
		})
	}
	runWithFixture(t, func(t *testing.T, f *fixture) {
		f.hv1.ShutDown()
		failAlways(f.hv1, fakelibvirt.CreateWithFlags, fakelibvirt.AccessDenied)
		err := f.openDevice(f.Hosts...).On(t.Context())
		must.Equal(t, isPermanent(err), true, err)
		must.Contain(t, fmt.Sprint(err), "org.libvirt.api.domain.start for the VM db1")
	})
}

func TestPowerOnUsesTheHypervisorThatRanTheVM(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		f.hv2.Define()
		f.hv1.BeginMigration(f.hv2).AdvanceTo(fakelibvirt.Confirmed)
		device := f.openDevice(f.Hosts...)
		must.Equal(t, device.On(t.Context()), fencing.ErrAlreadyInState)
		must.Equal(t, must.Get(device.Check(t.Context()))(t).Placement.Hypervisor, "hv2.example.org")
		f.expectOutcome(t, fencing.Confirmed)
		must.NoError(t, device.On(t.Context()))
		must.Equal(t, [2]bool{f.hv1.IsRunning(), f.hv2.IsRunning()}, [2]bool{false, true})
	})
}

// overdueContext is the context of a process that was suspended beyond its deadline. It has ended,
// but has not yet closed any connection.
type overdueContext struct {
	context.Context
	isOverdue atomic.Bool
}

func (c *overdueContext) Err() error {
	if c.isOverdue.Load() {
		return context.DeadlineExceeded
	}
	return nil
}

func TestPowerOnIsNotSentAfterItsDeadline(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		f.hv1.ShutDown()
		ctx := &overdueContext{Context: context.Background()}
		interceptOnce(f.hv1, fakelibvirt.GetState, func() fakelibvirt.Fault {
			ctx.isOverdue.Store(true)
			return fakelibvirt.Fault{}
		})
		err := f.openDevice(f.Hosts...).On(ctx)
		must.Equal(t, errors.Is(err, fencing.ErrNotSent), true, err)
		must.Equal(t, f.hv1.IsRunning(), false)
	})
}

func TestSearchReadsOnlyTheAddressesThatItNeeds(t *testing.T) {
	for name, c := range map[string]struct {
		query        fencing.VMQuery
		wantVMs      int
		wantsAddress bool
	}{
		"the MAC address of another VM": {fencing.VMQuery{MACs: []string{"52:54:00:ab:cd:ef"}}, 0, false},
		"the name of the VM":            {fencing.VMQuery{Names: []string{"db1"}}, 1, true},
		"an IP address":                 {fencing.VMQuery{Addresses: []string{"192.0.2.1"}}, 0, true},
	} {
		runWithFixture(t, func(t *testing.T, f *fixture) {
			wasAsked := false
			interceptOnce(f.hv1, fakelibvirt.InterfaceAddresses, func() fakelibvirt.Fault {
				wasAsked = true
				return fakelibvirt.Fault{}
			})
			found := must.Get(f.openDevice(f.Hosts...).FindVMs(t.Context(), c.query))(t)
			must.Equal(t, len(found), c.wantVMs, name)
			must.Equal(t, wasAsked, c.wantsAddress, name)
		})
	}
}

func TestLocalAddressesAreRefused(t *testing.T) {
	for _, settings := range []map[string]string{
		{"url": "qemu+unix:///system"}, {"url": "qemu+tcp://127.0.0.1/system", "insecure": "true"},
	} {
		config := must.Get(vm.ParseLibvirt(settings, vm.ForSearch))(t).(*vm.LibvirtConfig)
		_, err := New(config).Read(fencing.WithRemoteOnly(t.Context()))
		must.Equal(t, isPermanent(err), true, err)
		must.Contain(t, fmt.Sprint(err), "allow_local")
	}
}

func TestLocalSocket(t *testing.T) {
	f := newFixture("hv1", "hv2")
	defer f.Close()
	socket := t.TempDir() + "/sock"
	f.hv1.Serve(must.Get(net.Listen("unix", socket))(t))
	settings := map[string]string{"url": "qemu+unix:///system?socket=" + socket, "uuid": fakelibvirt.UUID}
	device := New(must.Get(vm.ParseLibvirt(settings, vm.ForFencing))(t).(*vm.LibvirtConfig))
	must.Equal(t, must.Get(device.Read(t.Context()))(t).State, fencing.PowerOn)
	must.Contain(t, fmt.Sprint(must.Get(device.Check(t.Context()))(t).Unverified),
		"on every hypervisor: `stop`", "org.libvirt.api.domain.*")
}

// readerConn is a connection that can only be read.
type readerConn struct {
	net.Conn
	reader io.Reader
}

func (c readerConn) Read(p []byte) (int, error) { return c.reader.Read(p) }

func TestStreamEndsAtAnInvalidLength(t *testing.T) {
	encodeMessage := func(size int) string {
		return string(binary.BigEndian.AppendUint32(nil, uint32(size))) + strings.Repeat("x", size-lengthSize)
	}
	valid := encodeMessage(minMessageSize) + encodeMessage(5000)
	for _, size := range []int{minMessageSize - 1, maxMessageSize + 1} {
		stream := &checkedStream{Conn: readerConn{reader: bytes.NewBufferString(valid + encodeMessage(size))}}
		must.Equal(t, string(must.Get(io.ReadAll(stream))(t)) == valid, true, size)
	}
}
