package netfault

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
)

// These tests must not apply a fault, because they run in the machine's own network. The tests in
// test/services/partition apply faults.

func TestEffectMustBeMeasured(t *testing.T) {
	const ms = time.Millisecond
	a := target{"db2", netip.MustParseAddrPort("192.0.2.2:5432")}
	b := target{"db3", netip.MustParseAddrPort("192.0.2.3:5432")}
	both := roundTrips{a: ms, b: ms}
	for _, test := range []struct {
		delay         time.Duration
		before, after roundTrips
		ok            bool
		want          string
	}{
		{0, both, nil, true, "no longer respond: db2 (192.0.2.2)"},
		{0, both, roundTrips{b: ms}, false, "db3 (192.0.2.3) still responds"},
		{0, roundTrips{a: ms}, nil, true, "unreachable before the fault started: db3"},
		{0, nil, nil, false, "could not be measured"},
		{100 * ms, both, roundTrips{a: 101 * ms, b: 102 * ms}, true, "db3 (192.0.2.3) in 102ms instead of 1ms"},
		{100 * ms, both, roundTrips{a: 101 * ms, b: 60 * ms}, false, "had no effect"},
		{100 * ms, roundTrips{a: 150 * ms}, roundTrips{a: 160 * ms}, false, "had no effect"},
		{100 * ms, both, roundTrips{a: 101 * ms}, false, "stopped responding"},
	} {
		text, err := fault{delay: test.delay, targets: []target{a, b}}.describeEffect(test.before, test.after)
		must.Equal(t, err == nil, test.ok, test, err)
		must.Contain(t, fmt.Sprint(text, err), test.want)
	}
}

func TestUnsafeFaultsAreRefused(t *testing.T) {
	const remote = "https://192.0.2.11:8080"
	for _, test := range []struct {
		witness string
		fault   api.TaskFault
		want    string
	}{
		{remote, api.TaskFault{}, "or delay is out of range"},
		{remote, api.TaskFault{Seconds: 3601}, "or delay is out of range"},
		{remote, api.TaskFault{Seconds: 10, DelaySeconds: 6}, "or delay is out of range"},
		{"https://127.0.0.2:8080", api.TaskFault{Seconds: 10}, "a witness (127.0.0.2) runs on this host"},
		{
			remote,
			api.TaskFault{Seconds: 10, Peers: []api.TaskPeer{{Host: "db2", Addresses: []string{"::1"}}}},
			"db2 (::1) runs on this host",
		},
	} {
		_, err := (&Injector{Witnesses: []string{test.witness}}).prepareFault(t.Context(), &test.fault)
		must.Contain(t, fmt.Sprint(err), test.want)
	}
}

func TestDelayDoesNotSurviveRestart(t *testing.T) {
	restarted := &Injector{}
	must.NoError(t, restarted.checkFaultLasted(api.Task{Execution: 7, Fault: &api.TaskFault{}}))
	err := restarted.checkFaultLasted(api.Task{Execution: 7, Fault: &api.TaskFault{DelaySeconds: 1}})
	must.Contain(t, fmt.Sprint(err), "the agent was restarted")
}
