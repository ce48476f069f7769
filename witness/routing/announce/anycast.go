package announce

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
)

const (
	checkInterval = time.Second
	checkTimeout  = time.Second
	// retryInterval is the pause after a failure. The first attempts normally fail, because the child
	// has not added the address to the loopback interface yet.
	retryInterval = 200 * time.Millisecond
	// A witness leaves the anycast group after leaveAfterFailures consecutive failed checks, and
	// reports a problem after reportAfterFailures.
	leaveAfterFailures  = 3
	reportAfterFailures = 15

	messageDNSDisabled = "This witness's DNS server is disabled, so it cannot serve the anycast DNS addresses. " +
		"Set `dns.listen` in witnessd.yaml, and restart the witness."
)

// anycastServer makes the local DNS server listen on the anycast addresses, and checks that it
// answers there.
type anycastServer struct {
	dns       DNSServer
	wake      chan<- struct{}
	addresses map[netip.Addr]*anycastAddress
	jobs      panics.Jobs
}

// anycastAddress is the status of the DNS server on one address.
type anycastAddress struct {
	stop        context.CancelFunc
	isAnswering atomic.Bool
	listenError atomic.Pointer[error]
	problem     atomic.Pointer[string]
}

// setAddresses starts to serve the new addresses, and stops serving all others.
func (s *anycastServer) setAddresses(ctx context.Context, addresses []netip.Addr) {
	previous := s.addresses
	s.addresses = map[netip.Addr]*anycastAddress{}
	for _, address := range addresses {
		if s.addresses[address] = previous[address]; s.addresses[address] == nil {
			s.addresses[address] = s.startAddress(ctx, address)
		}
	}
	for address, status := range previous {
		if s.addresses[address] == nil {
			status.stop()
		}
	}
}

func (s *anycastServer) stopAll() {
	for _, status := range s.addresses {
		status.stop()
	}
	s.jobs.Wait()
}

func (s *anycastServer) startAddress(ctx context.Context, address netip.Addr) *anycastAddress {
	ctx, stop := context.WithCancel(ctx)
	status := &anycastAddress{stop: stop}
	if s.dns == nil {
		return status
	}
	s.jobs.Loop(ctx, func() {
		for ctx.Err() == nil {
			status.listenError.Store(nil)
			if err := s.dns.ServeAddress(ctx, address); err != nil {
				status.listenError.Store(&err)
			}
			retry.Sleep(ctx, retryInterval)
		}
	})
	s.jobs.Loop(ctx, func() { s.watchAddress(ctx, address, status) })
	return status
}

// watchAddress queries the local DNS server on an address until ctx is done.
func (s *anycastServer) watchAddress(ctx context.Context, address netip.Addr, status *anycastAddress) {
	for failures, pause := 0, time.Duration(0); retry.Sleep(ctx, pause); {
		checkCtx, cancel := context.WithTimeout(ctx, checkTimeout)
		err := s.dns.CheckAddress(checkCtx, address)
		cancel()
		if err == nil {
			failures, pause = 0, checkInterval
			status.problem.Store(nil)
			if !status.isAnswering.Swap(true) {
				signalOnce(s.wake)
			}
			continue
		}
		failures, pause = failures+1, retryInterval
		if failures >= leaveAfterFailures && status.isAnswering.Swap(false) {
			signalOnce(s.wake)
		}
		// The message is stored only once, because each error has another source port.
		if failures == reportAfterFailures {
			if listenError := status.listenError.Load(); listenError != nil {
				err = *listenError
			}
			problem := fmt.Sprintf("This witness does not answer DNS queries on %s, so it does not announce that "+
				"anycast address. Check that its DNS server is running, and that the address is on its loopback "+
				"interface. Also check whether a firewall or another DNS server blocks the port.\nLast error: "+
				"%v", address, err)
			status.problem.Store(&problem)
		}
	}
}

// listAnswering returns the addresses on which the DNS server answers.
func (s *anycastServer) listAnswering() map[netip.Addr]bool {
	answering := map[netip.Addr]bool{}
	for address, status := range s.addresses {
		if status.isAnswering.Load() {
			answering[address] = true
		}
	}
	return answering
}

func (s *anycastServer) listProblems() (problems []string) {
	if s.dns == nil && len(s.addresses) > 0 {
		return []string{messageDNSDisabled}
	}
	for _, address := range slices.SortedFunc(maps.Keys(s.addresses), netip.Addr.Compare) {
		if problem := s.addresses[address].problem.Load(); problem != nil {
			problems = append(problems, *problem)
		}
	}
	return problems
}
