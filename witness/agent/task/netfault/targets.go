package netfault

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
)

const (
	// baselineTimeout is how long a target has to respond while there is no fault.
	baselineTimeout = 2 * time.Second
	// probesPerTarget is the number of connections of one measurement. The fastest one counts.
	probesPerTarget = 3
	// fallbackPort is probed if the port of a member is unknown. A refusal also counts as a response.
	fallbackPort = 22
)

// target is an address that a fault affects, with the TCP port at which the effect is measured.
type target struct {
	name    string
	address netip.AddrPort
}

func (t target) String() string { return fmt.Sprintf("%s (%s)", t.name, t.address.Addr()) }

// resolveTargets returns all addresses of the witnesses, which are given as URLs, and of the peers.
//
// Invariant: a fault never affects a witness on this host. Its traffic with the other witnesses
// would be cut too, and production clusters depend on that traffic.
func resolveTargets(ctx context.Context, witnesses []string, peers []api.TaskPeer) (targets []target, err error) {
	add := func(name, host string, port uint16) error {
		addresses, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		if err != nil {
			return fmt.Errorf("the network fault was not applied. The host name of %s cannot be "+
				"resolved. Cause: %w", name, err)
		}
		for _, address := range addresses {
			targets = append(targets, target{name, netip.AddrPortFrom(address.Unmap(), port)})
		}
		return nil
	}
	for _, text := range witnesses {
		u, err := url.Parse(text)
		if err != nil {
			return nil, err
		}
		defaultPort := map[string]string{"http": "80", "https": "443"}[u.Scheme]
		port, _ := strconv.ParseUint(cmp.Or(u.Port(), defaultPort), 10, 16) // The client has validated the URL.
		if err := add("a witness", u.Hostname(), uint16(port)); err != nil {
			return nil, err
		}
	}
	for _, peer := range peers {
		for _, address := range peer.Addresses {
			if err := add(peer.Host, address, cmp.Or(peer.Port, fallbackPort)); err != nil {
				return nil, err
			}
		}
	}
	return targets, checkAllRemote(targets)
}

// checkAllRemote returns an error if a target is an address of this host.
func checkAllRemote(targets []target) error {
	local, err := net.InterfaceAddrs()
	if err != nil {
		return fmt.Errorf("the network fault was not applied. The agent cannot list this host's IP "+
			"addresses. Cause: %w", err)
	}
	for _, t := range targets {
		isTarget := func(a net.Addr) bool {
			network, ok := a.(*net.IPNet)
			return ok && network.IP.Equal(t.address.Addr().AsSlice())
		}
		if t.address.Addr().IsLoopback() || slices.ContainsFunc(local, isTarget) {
			return fmt.Errorf("the network fault was not applied, because %s runs on this host and would be "+
				"affected. For the drill, choose a member that does not share its host with a witness or another "+
				"member", t)
		}
	}
	return nil
}

// roundTrips holds the time of a TCP handshake for each target that has responded.
type roundTrips map[target]time.Duration

// measureTargets connects to all targets in parallel. A refused connection counts as a response.
func measureTargets(ctx context.Context, targets []target, timeout time.Duration) roundTrips {
	var mu sync.Mutex
	var probes sync.WaitGroup
	results := roundTrips{}
	for _, t := range slices.Repeat(targets, probesPerTarget) {
		probes.Go(func() {
			began := time.Now()
			conn, err := (&net.Dialer{Timeout: timeout}).DialContext(ctx, "tcp", t.address.String())
			took := time.Since(began)
			if err == nil {
				_ = conn.Close()
			} else if !errors.Is(err, syscall.ECONNREFUSED) {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			if earlier, ok := results[t]; !ok || took < earlier {
				results[t] = took
			}
		})
	}
	probes.Wait()
	return results
}

// probeTimeout returns how long to wait for a response while the fault is in place. The wait is
// short for a partition, because the agent must report before the witnesses fence this host.
func (f fault) probeTimeout(before roundTrips) time.Duration {
	if f.delay > 0 {
		return f.delay + baselineTimeout
	}
	var slowest time.Duration
	for _, took := range before {
		slowest = max(slowest, took)
	}
	return 500*time.Millisecond + 3*slowest
}

// describeEffect compares the measurements from before and during the fault. It returns an error
// unless the fault has affected every target that responded before, and there is such a target.
func (f fault) describeEffect(before, after roundTrips) (string, error) {
	var measured, unmeasured []string
	for _, t := range f.targets {
		was, respondedBefore := before[t]
		is, responds := after[t]
		switch {
		case f.delay == 0 && responds:
			return "", fmt.Errorf("the simulated partition had no effect, because %s still responds. "+
				"Check whether a proxy or NAT on this host redirects the connections", t)
		case !respondedBefore:
			unmeasured = append(unmeasured, t.String())
		case f.delay == 0:
			measured = append(measured, t.String())
		case !responds:
			return "", fmt.Errorf("the simulated network delay could not be measured. During the test, %s "+
				"stopped responding", t)
		case is < f.delay || is-was < f.delay/2:
			return "", fmt.Errorf("the simulated delay of %s had no effect. "+
				"The round trip to %s was %s before and %s after. "+
				"Check whether a proxy or NAT on this host redirects the connections",
				f.delay, t, roundTime(was), roundTime(is))
		default:
			measured = append(measured, fmt.Sprintf("%s in %s instead of %s", t, roundTime(is), roundTime(was)))
		}
	}
	if len(measured) == 0 {
		return "", errors.New("the effect of the simulated fault could not be measured. The witnesses and the other " +
			"members were already unreachable from this host")
	}
	text := "the simulated partition is in effect. As intended, these addresses no longer respond: "
	if f.delay > 0 {
		text = "the simulated delay is in effect. This host now gets a reply from "
	}
	text += textutil.JoinFirst(measured, 10)
	if len(unmeasured) > 0 {
		text += ". Other addresses could not be checked, because they were unreachable before the fault started: " +
			textutil.JoinFirst(unmeasured, 10)
	}
	return text, nil
}

func roundTime(d time.Duration) time.Duration { return d.Round(100 * time.Microsecond) }
