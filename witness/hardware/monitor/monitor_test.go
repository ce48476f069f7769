package monitor

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/hardware"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/host/fence"
)

const testInterval = 5 * time.Minute

var witnessNames = []string{"w1", "w2", "w3"}

// testCluster runs the monitors of three witnesses in virtual time. The hosts h1 and h2 share one
// BMC, and h3 has its own. h1 runs the primary.
type testCluster struct {
	*memlog.Node
	t         *testing.T
	monitors  map[string]*Monitor
	stops     map[string]func()
	hasQuorum atomic.Bool

	mu       sync.Mutex
	supplies []fencing.PartHealth // supplies and err are the result of each reading.
	err      error
	duration time.Duration  // duration is how long a reading takes.
	started  map[string]int // started counts the readings of each device.
	running  map[string]bool
}

// quorumNode lets a test take the quorum away from a witness.
type quorumNode struct {
	*memlog.Node
	hasQuorum *atomic.Bool
}

func (n quorumNode) View() witness.View {
	v := n.Node.View()
	if !n.hasQuorum.Load() {
		v.NoQuorumFor = time.Second
	}
	return v
}

func newTestCluster(t *testing.T) *testCluster {
	tc := &testCluster{
		Node:     memlog.New(witnessNames...),
		t:        t,
		monitors: map[string]*Monitor{},
		stops:    map[string]func(){},
		supplies: []fencing.PartHealth{fencing.PartOK, fencing.PartOK},
		duration: 5 * time.Second,
		started:  map[string]int{},
		running:  map[string]bool{},
	}
	tc.hasQuorum.Store(true)
	tc.SetAlive(witnessNames...)
	tc.SetUpPatroni(t, "")
	tc.configure(func(cfg *witness.Config) {
		cfg.HardwareHealth.Interval = new(entry.Duration(testInterval))
		cfg.Devices = nil
		for i, url := range []string{"https://enclosure", "https://ENCLOSURE:443", "https://single"} {
			name := fmt.Sprint("bmc", i+1)
			settings := map[string]string{"url": url, "system": fmt.Sprint("/redfish/v1/Systems/", i)}
			cfg.Devices = append(cfg.Devices, host.Device{Name: name, Driver: "redfish", Settings: settings})
			cfg.Hosts[i].Fence = []host.FenceStep{{Level: 1, Device: name}}
		}
	})
	for _, name := range witnessNames {
		tc.reportDevices(name, true)
		tc.startMonitor(name)
	}
	return tc
}

func (tc *testCluster) configure(change func(*witness.Config)) {
	cfg := *tc.State().Config
	cfg.Hosts = slices.Clone(cfg.Hosts)
	cfg.Devices = slices.Clone(cfg.Devices)
	change(&cfg)
	tc.Must(tc.t, witness.Configure{Config: cfg, BaseVersion: tc.State().ConfigVersion})
}

// reportDevices records the result of a witness's check of all fence devices.
func (tc *testCluster) reportDevices(name string, isReady bool) {
	for _, h := range tc.State().Config.Hosts {
		item := host.Observation{Host: h.Name, Kind: host.SignalFence, Device: h.Fence[0].Device, Down: !isReady}
		tc.Must(tc.t, host.Observe{Witness: name, Items: []host.Observation{item}})
	}
}

func (tc *testCluster) startMonitor(name string) {
	m := &Monitor{
		Node:           quorumNode{tc.Witness(name), &tc.hasQuorum},
		Read:           tc.readDevice,
		MayNeedDevices: fence.MayNeedDevices,
	}
	tc.Witness(name).SetCallHandler(m.HandleRPC)
	tc.monitors[name] = m
	tc.stops[name] = memlog.Go(tc.t, m.Run)
}

func (tc *testCluster) readDevice(ctx context.Context, _ *witness.Config, device string) (fencing.Hardware, error) {
	var out fencing.Hardware
	var duration time.Duration
	var err error
	tc.update(func() {
		sharesBMC := device != "bmc3" && (tc.running["bmc1"] || tc.running["bmc2"])
		if tc.running[device] || sharesBMC {
			tc.t.Errorf("the BMC of %s gets two readings at once", device)
		}
		tc.started[device]++
		tc.running[device] = true
		for i, health := range tc.supplies {
			out.Supplies = append(out.Supplies, fencing.Part{Name: fmt.Sprint("PS", i+1), Health: health})
		}
		duration, err = tc.duration, tc.err
	})
	defer tc.update(func() { delete(tc.running, device) })
	select {
	case <-time.After(duration):
		return out, err
	case <-ctx.Done():
		return fencing.Hardware{}, context.Cause(ctx)
	}
}

func (tc *testCluster) update(f func()) {
	tc.mu.Lock()
	defer tc.mu.Unlock()
	f()
}

// expectCounts waits for d, and then compares the number of readings of each device.
func (tc *testCluster) expectCounts(d time.Duration, want string) {
	tc.t.Helper()
	time.Sleep(d)
	synctest.Wait()
	must.Equal(tc.t, fmt.Sprint(tc.started["bmc1"], tc.started["bmc2"], tc.started["bmc3"]), want)
}

// expectPower checks the power supplies of h3 on every witness.
func (tc *testCluster) expectPower(want string) {
	tc.t.Helper()
	for _, m := range tc.monitors {
		power := m.Host(tc.State(), "h3").Power
		must.Contain(tc.t, power.Health+" "+power.Redundancy+": "+power.Reason, want)
	}
}

// powerCondition returns the power condition of h3 on w1, or a zero value.
func (tc *testCluster) powerCondition() alert.Condition {
	for _, c := range tc.monitors["w1"].Conditions(tc.View()) {
		if c.Host == "h3" {
			return c
		}
	}
	return alert.Condition{}
}

func TestWitnessesShareOneReadingPerInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tc := newTestCluster(t)
		index := tc.State().Index
		tc.expectPower("unknown unknown: the BMC has not been read yet")
		tc.expectCounts(time.Minute, "1 1 1")
		tc.expectPower("ok unknown")
		for _, name := range witnessNames { // A restarted witness gets the readings from the others.
			tc.stops[name]()
			tc.hasQuorum.Store(false)
			tc.startMonitor(name)
			time.Sleep(3 * time.Second)
			tc.hasQuorum.Store(true)
		}
		tc.expectCounts(time.Minute, "1 1 1")
		tc.expectPower("ok unknown")
		tc.expectCounts(testInterval, "2 2 2")
		must.Equal(t, tc.State().Index, index, "the readings must not be in the Raft log")

		tc.configure(func(cfg *witness.Config) { cfg.HardwareHealth.Interval = new(entry.Duration(0)) })
		tc.expectCounts(time.Hour, "2 2 2")
		tc.expectPower("monitoring is off")
	})
}

func TestSuspectedPrimaryInterruptsReadingsOfItsBMC(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tc := newTestCluster(t)
		tc.update(func() { tc.duration = time.Minute })
		time.Sleep(2500 * time.Millisecond)
		synctest.Wait()
		must.Equal(t, len(tc.running), 2)
		tc.ExpireLease(t, 1)
		synctest.Wait() // No time passes, so the monitor must react to the change itself.
		must.Equal(t, fmt.Sprint(tc.running), "map[bmc3:true]")
		time.Sleep(time.Hour)
		synctest.Wait()
		must.Equal(t, tc.started["bmc1"]+tc.started["bmc2"], 1, "h2 shares the BMC of h1")
		must.Equal(t, tc.monitors["w1"].Host(tc.State(), "h2").Power.Health, "unknown")
		tc.expectPower("ok unknown")
	})
}

// After a start, the witnesses finish their checks of the fence devices one after another. Each
// check can change which witness reads a BMC. readDevice fails the test if two readings overlap.
func TestFormerReaderStopsBeforeTheNextOneStarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tc := newTestCluster(t)
		tc.update(func() { tc.duration = time.Minute })
		tc.reportDevices("w2", false)
		tc.reportDevices("w3", false)
		time.Sleep(2500 * time.Millisecond)
		for _, name := range witnessNames[1:] {
			tc.reportDevices(name, true)
			time.Sleep(2 * time.Second)
		}
		synctest.Wait()
		must.Equal(t, tc.started["bmc1"]+tc.started["bmc2"]+tc.started["bmc3"] > 2, true, "no reader has changed")
		time.Sleep(2 * time.Minute)
		tc.expectPower("ok unknown")
	})
}

func TestWitnessWithoutQuorumDoesNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tc := newTestCluster(t)
		tc.expectCounts(time.Minute, "1 1 1")
		tc.update(func() { tc.duration = time.Minute })
		time.Sleep(testInterval - 30*time.Second)
		synctest.Wait()
		must.Equal(t, len(tc.running), 2)
		tc.hasQuorum.Store(false)
		time.Sleep(1500 * time.Millisecond)
		synctest.Wait()
		must.Equal(t, len(tc.running), 0)
		time.Sleep(10 * time.Minute)
		tc.expectPower("unknown unknown: the last BMC reading is too old")
	})
}

func TestRejectedLoginIsNotRepeatedSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tc := newTestCluster(t)
		tc.update(func() { tc.err = fmt.Errorf("%w: the BMC rejects the user", fencing.ErrPermanent) })
		time.Sleep(time.Minute)
		synctest.Wait()
		must.Equal(t, tc.started["bmc1"]+tc.started["bmc2"], 1, "the hosts of one BMC share its account")
		tc.expectCounts(permanentErrorDelay-2*time.Minute, "1 1 1")
		tc.expectPower("unknown unknown: the BMC rejects the user")

		for _, name := range witnessNames {
			tc.reportDevices(name, false)
		}
		tc.expectCounts(time.Hour, "1 1 1")
		tc.expectPower("has not passed its check")
	})
}

func TestChangedDeviceDiscardsReading(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tc := newTestCluster(t)
		tc.expectCounts(time.Minute, "1 1 1")
		tc.configure(func(cfg *witness.Config) { cfg.Devices[2].Settings = map[string]string{"url": "https://new"} })
		tc.reportDevices("w2", true)
		tc.expectPower("unknown unknown")
		tc.expectCounts(time.Minute, "1 1 2")
		tc.expectPower("ok unknown")
	})
}

func TestAlertLastsUntilRepairIsObserved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tc := newTestCluster(t)
		readNext := func(err error, supplies ...fencing.PartHealth) alert.Condition {
			tc.update(func() { tc.supplies, tc.err = supplies, err })
			time.Sleep(testInterval + time.Minute)
			return tc.powerCondition()
		}
		c := readNext(nil, fencing.PartOK, fencing.PartCritical)
		must.Equal(t, c.Text, "host h3 has no power redundancy. Cause: the BMC reports a problem with PS2")
		must.Equal(t, c.Cluster, "demo")
		tc.Must(t, alert.Revision{
			NotificationType: alert.NotificationRaised,
			Assessment: alert.Assessment{
				RootCause:  c.Subject,
				Severity:   alert.Warning,
				Conditions: []alert.Condition{c},
			},
		})
		must.Equal(t, readNext(context.DeadlineExceeded).Text, c.Text, "the BMC does not respond")
		must.Equal(t, readNext(nil).Text, c.Text, "the BMC lists no supplies")
		must.Equal(t, readNext(nil, fencing.PartOK, fencing.PartUnknown).Text, c.Text, "PS2 has no health")
		must.Equal(t, readNext(nil, fencing.PartUnknown, fencing.PartOK).Text, "", "PS2 is repaired")

		must.Equal(t, readNext(nil, fencing.PartOK, fencing.PartAbsent).Text, "")
		tc.configure(func(cfg *witness.Config) { cfg.Hosts[2].PowerFeeds = []string{"a", "b"} })
		must.Contain(t, tc.powerCondition().Text, "only one power supply, although the host's `power_feeds`")
	})
}

func TestContractConditions(t *testing.T) {
	contracts := []hardware.Contract{{Name: "w", Kind: "warranty", Ends: "2027-03-31"}}
	describeAt := func(month time.Month, day int) (text string) {
		for _, c := range contractConditions(contracts, time.Date(2027, month, day, 12, 0, 0, 0, time.UTC)) {
			text += c.Kind + " " + c.Subject + ": " + c.Text
		}
		return text
	}
	must.Equal(t, describeAt(time.January, -5), "")
	must.Equal(t, describeAt(time.March, 31), "contract-expiring contract/w: contract w (warranty) ends on 2027-03-31")
	must.Equal(t, describeAt(time.April, 1), "contract-expired contract/w: contract w (warranty) ended on 2027-03-31")
}
