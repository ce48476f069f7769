package probe

import (
	"context"
	"encoding/json"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
)

// LivenessMethod is the internal call with which one witness asks another whether a host is alive.
// The creator of a LivenessProber must register [LivenessProber.HandleLiveness] for it.
const LivenessMethod = "probe.life"

// LivenessProber checks a host for signs of life from all witnesses in parallel. These count as
// signs of life:
//
//   - A service at one of the host's configured addresses acknowledges the data that is sent to it.
//   - A packet arrives on an open connection from one of these addresses.
//   - A member on the host renews its lease, from any address.
//
// A refused connection does not count, because a firewall may refuse for a host that is off.
//
// No result can be stale, because each sign is newer than the request or than the time that the
// request names. The clocks of different machines are never compared.
type LivenessProber struct {
	Node     witness.Node
	Sockets  *SocketTracker
	Renewals *RenewalTracker
	Overload *OverloadTracker
	Dial     func(ctx context.Context, network, addr string) (net.Conn, error)
}

const (
	socketPollInterval = 20 * time.Millisecond
	// responseAllowance is the extra time for the response of another witness to arrive.
	responseAllowance = 40 * time.Millisecond
)

// livenessRequest asks another witness to check a host for signs of life.
type livenessRequest struct {
	Host   string        `json:"host"`
	Ago    time.Duration `json:"ago"`  // Ago is the age beyond which a sign of life does not count.
	Window time.Duration `json:"look"` // Window is how long the witness waits for a sign.
}

// SignOfLifeSince returns a description of the first sign of life that any live witness saw later
// than after, which is a time on the local clock. The description names that witness. The result is
// "" if no witness saw a sign within window. If the local check panics, so does SignOfLifeSince.
func (l *LivenessProber) SignOfLifeSince(
	ctx context.Context, host string, after time.Time, window time.Duration,
) string {
	ctx, cancel := withAwakeTimeout(ctx, window+responseAllowance)
	defer cancel()
	others := slices.DeleteFunc(slices.Clone(l.Node.View().Alive), func(w string) bool { return w == l.Node.Name() })
	signs := make(chan string, len(others)+1)
	failed := make(chan error, 1)
	panics.Go(func() {
		sign := ""
		if err := panics.Catch(func() { sign = l.findSignOfLife(ctx, host, after, window) }); err != nil {
			failed <- err
			return
		}
		if sign != "" {
			sign = host + " still responds to witness " + l.Node.Name() + " by " + sign
		}
		signs <- sign
	})
	for _, w := range others {
		panics.Go(func() {
			raw, err := json.Marshal(livenessRequest{Host: host, Ago: time.Since(after), Window: window})
			if err == nil {
				raw, err = l.Node.Call(ctx, w, LivenessMethod, raw)
			}
			sign := ""
			if err == nil && json.Unmarshal(raw, &sign) == nil && sign != "" {
				sign = host + " still responds to witness " + w + " by " + sign
			}
			signs <- sign
		})
	}
	for range len(others) + 1 {
		select {
		case err := <-failed:
			panic(err) // The caller must not mistake a failed check for a silent host.
		case sign := <-signs:
			if sign != "" {
				return sign
			}
		case <-ctx.Done():
			return ""
		}
	}
	return ""
}

// maxLivenessWindow limits the window that another witness may request.
const maxLivenessWindow = 5 * time.Second

// HandleLiveness serves LivenessMethod. It checks a host on behalf of another witness, and returns
// the sign of life as a JSON string, which is empty if there was none.
func (l *LivenessProber) HandleLiveness(ctx context.Context, _ string, req []byte) ([]byte, error) {
	var request livenessRequest
	if err := json.Unmarshal(req, &request); err != nil {
		return nil, &entry.Error{Code: entry.CodeInvalid, Msg: "another witness sent a malformed request to check " +
			"whether a host is running"}
	}
	after := time.Now().Add(-max(request.Ago, 0))
	window := min(request.Window, maxLivenessWindow)
	return json.Marshal(l.findSignOfLife(ctx, request.Host, after, window))
}

// findSignOfLife describes the first sign of life that this witness detects within limit, or
// returns "". It connects to all services of the host, and meanwhile polls for packets and lease
// renewals that arrived later than after.
func (l *LivenessProber) findSignOfLife(ctx context.Context, host string, after time.Time, limit time.Duration) string {
	s := l.Node.State()
	spec := s.Config.Host(host)
	if spec == nil {
		return ""
	}
	ctx, cancel := withAwakeTimeout(ctx, limit)
	defer cancel()
	found := make(chan string, 1)
	reportSign := func(text string) {
		select {
		case found <- text:
			cancel()
		default:
		}
	}
	var all panics.Group
	services, _ := hostServices(s, spec)
	for _, target := range services {
		all.Go(func() {
			if l.serviceAcknowledges(ctx, target) {
				reportSign("accepting connections on " + target.addr)
			}
		})
	}
	all.Go(func() {
		for {
			for _, text := range spec.Addresses {
				addr, err := netip.ParseAddr(text)
				if err == nil && l.Sockets.LastReceived(addr.Unmap(), time.Time{}).After(after) {
					reportSign("sending packets from its address " + text)
				}
			}
			if l.Renewals.lastRenewal(host).at.After(after) {
				reportSign("renewing a lease")
			}
			retry.Sleep(ctx, socketPollInterval)
			if ctx.Err() != nil {
				return
			}
		}
	})
	all.Wait()
	select {
	case text := <-found:
		return text
	default:
		return ""
	}
}

// serviceAcknowledges reports whether a service accepts a connection and acknowledges the greeting
// at the TCP level. A hung program does not read the data, but its kernel still acknowledges it,
// which shows that the host has power.
func (l *LivenessProber) serviceAcknowledges(ctx context.Context, target service) bool {
	conn, err := l.Dial(ctx, "tcp", target.addr)
	if err != nil {
		l.Overload.RecordError(err)
		return false
	}
	defer conn.Close()
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return true
	}
	if _, err := conn.Write(target.greeting); err != nil {
		return false
	}
	for ctx.Err() == nil {
		if isAcknowledged(tcp) {
			return true
		}
		retry.Sleep(ctx, time.Millisecond)
	}
	return false
}
