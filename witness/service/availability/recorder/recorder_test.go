package recorder_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/runner"
	"github.com/quorate/quorate/witness/service"
	"github.com/quorate/quorate/witness/service/availability"
	"github.com/quorate/quorate/witness/service/availability/recorder"
)

// fixture runs the synthetic clients and the recorders of three witnesses in virtual time, which
// starts at the beginning of January 2000.
type fixture struct {
	*memlog.Node
	t      *testing.T
	isDown atomic.Bool
	stop   map[string]func()
}

func runFixture(t *testing.T, services int, hasEndpoint bool, test func(*fixture)) {
	memlog.RunInVirtualTime(t, func(t *testing.T, n *memlog.Node) {
		f := &fixture{Node: n, t: t, stop: map[string]func(){}}
		cfg := *n.State().Config
		for i := range services {
			cfg.Services = append(cfg.Services,
				service.Spec{Name: fmt.Sprint("s", i), DependsOn: []service.Component{"cluster:demo"}})
		}
		if hasEndpoint {
			cfg.Endpoints = []recovery.EndpointSpec{{
				Name: "client", Driver: recovery.DriverTCP, Cluster: "demo",
				Settings: map[string]string{"address": "10.0.0.9:80", "interval": "100ms"},
			}}
		}
		n.Must(t, witness.Configure{Config: cfg})
		for _, name := range []string{"w1", "w2", "w3"} {
			f.startWitness(name)
			defer func() { f.stop[name]() }()
		}
		test(f)
	})
}

func (f *fixture) startWitness(name string) {
	node := f.Witness(name)
	dial := func(context.Context, string, string) (net.Conn, error) {
		if f.isDown.Load() {
			return nil, errors.New("connection refused")
		}
		conn, _ := net.Pipe()
		return conn, nil
	}
	plans := &runner.Runner{
		Env:             runner.Env{Node: node, Dial: dial},
		Drivers:         runner.Drivers,
		DecryptSettings: func(_ string, settings map[string]string) (map[string]string, error) { return settings, nil },
	}
	r := &recorder.Recorder{Node: node, Observed: plans.Timelines}
	node.SetCallHandler(r.HandleRPC)
	f.stop[name] = memlog.Go(f.t, func(ctx context.Context) error {
		defer node.SetCallHandler(nil)
		defer plans.Wait()
		for ctx.Err() == nil {
			plans.Reconcile(ctx, node.View(), func(entry.Command) {})
			r.Reconcile(ctx, node.View(), nil)
			select {
			case <-ctx.Done():
			case <-time.After(recorder.ReconcileInterval):
			}
		}
		return nil
	})
}

// expect checks the downtime and the unobserved time of a service, each to within a tolerance.
func (f *fixture) expect(name string, downtime, unobserved, tolerance time.Duration) {
	f.t.Helper()
	s := &f.State().Availability
	start, _, _ := availability.ParseMonth("2000-01")
	r := s.Service("2000-01", name)
	gotDowntime := time.Duration(r.Downtime) * time.Millisecond
	gotUnobserved := time.Duration(r.Unobserved(s.Until-start)) * time.Millisecond
	if (gotDowntime-downtime).Abs() > 200*time.Millisecond || (gotUnobserved-unobserved).Abs() > tolerance {
		f.t.Errorf("%s was down for %s and unobserved for %s, want %s and %s",
			name, gotDowntime, gotUnobserved, downtime, unobserved)
	}
}

// registration is how long the fixture's services are unobserved at the start.
const registration = 6 * time.Second

func TestOutageDuringTheLossOfTheLeader(t *testing.T) {
	runFixture(t, 1, true, func(f *fixture) {
		time.Sleep(50*time.Second + 30*time.Millisecond)
		f.isDown.Store(true)
		f.stop["w1"]()
		f.SetLeader("")
		time.Sleep(3 * time.Second)
		f.SetLeader("w2")
		time.Sleep(40 * time.Second)
		f.isDown.Store(false)
		time.Sleep(time.Minute)
		f.expect("s0", 43*time.Second, registration, 0)
		r := f.State().Availability.Service("2000-01", "s0")
		must.Equal(f.t, r.IncidentCount, 1)
		must.Equal(f.t, r.Incidents[0].Resolution, 100)
		must.Equal(f.t, r.Incidents[0].StartObserved && r.Incidents[0].EndObserved && r.ConnectsOnly, true)
	})
}

func TestTimeWithoutAQuorumIsUnobserved(t *testing.T) {
	runFixture(t, 1, true, func(f *fixture) {
		time.Sleep(50 * time.Second)
		f.SetLeader("")
		time.Sleep(time.Minute)
		f.SetLeader("w1")
		time.Sleep(time.Minute)
		f.expect("s0", 0, registration+time.Minute, 2*time.Second)
	})
}

func TestOneWitnessIsNotEnough(t *testing.T) {
	runFixture(t, 1, true, func(f *fixture) {
		time.Sleep(37 * time.Second) // The record now ends at 31 s.
		f.stop["w2"]()
		f.stop["w3"]()
		time.Sleep(time.Minute)
		f.startWitness("w2")
		time.Sleep(time.Minute)
		f.expect("s0", 0, registration+66*time.Second, time.Second)
	})
}

// The services need several commands for each period, and one of these commands fails.
func TestPeriodIsCompletedAfterAFailedCommand(t *testing.T) {
	runFixture(t, 600, true, func(f *fixture) {
		time.Sleep(20 * time.Second)
		proposals := 0
		f.SetProposalFilter(func(entry.Command) error {
			if proposals++; proposals == 2 {
				return entry.ErrNoQuorum
			}
			return nil
		})
		f.isDown.Store(true)
		time.Sleep(4 * time.Second)
		f.isDown.Store(false)
		time.Sleep(20 * time.Second)
		for _, name := range []string{"s0", "s300", "s599"} {
			f.expect(name, 4*time.Second, registration, 0)
		}
	})
}

func TestLittleIsWrittenWithoutEndpoints(t *testing.T) {
	for services, want := range []int{0, 2} {
		runFixture(t, services, false, func(f *fixture) {
			time.Sleep(70 * time.Minute)
			must.Equal(f.t, len(memlog.Commands[availability.Record](f.Node)), want)
			if services > 0 {
				f.expect("s0", 0, time.Hour, 2*time.Second)
			}
		})
	}
}
