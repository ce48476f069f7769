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

// LivenessMethod is the internal call by which one witness asks another whether a host
// is alive. Whoever makes a Life has [Life.HandleLiveness] answer it.
const LivenessMethod = "probe.life"

// LivenessProber looks for signs of life of hosts, from all witnesses at the same time. Only
// what a host itself answers counts, at an address that is declared as its own: a
// service that takes what is sent to it, or an open connection that is acknowledged.
// A renewal by a member on the host counts too, from whichever address it comes.
// A refused connection does not: a firewall may refuse for a machine that is off.
//
// It has no memory that could be stale: each answer is newer than the question, or
// than the moment that the question names. Clocks are compared with nobody.
type LivenessProber struct {
	Node     witness.Node
	Sockets  *SocketTracker
	Renewals *RenewalTracker
	Overload *OverloadTracker
	Dial     func(ctx context.Context, network, addr string) (net.Conn, error)
}

const (
	socketPoll = 20 * time.Millisecond
	onTheWay   = 40 * time.Millisecond // for an answer to come from another witness
)

// lifeQuestion asks for a sign of life.
type lifeQuestion struct {
	Host string        `json:"host"`
	Ago  time.Duration `json:"ago"`  // of signs that are older than this, none counts
	Look time.Duration `json:"look"` // for so long
}

// SignOfLifeSince returns the first sign of life of a host after a moment of this process, in
// words that name the witness that saw it, or "" if nobody saw one within look.
func (l *LivenessProber) SignOfLifeSince(ctx context.Context, host string, after time.Time, look time.Duration) string {
	ctx, cancel := whileAwake(ctx, look+onTheWay)
	defer cancel()
	others := slices.DeleteFunc(slices.Clone(l.Node.View().Alive), func(w string) bool { return w == l.Node.Name() })
	signs := make(chan string, len(others)+1)
	failed := make(chan error, 1)
	panics.Go(func() {
		sign := ""
		if err := panics.Catch(func() { sign = l.look(ctx, host, after, look) }); err != nil {
			failed <- err
			return
		}
		if sign != "" {
			sign = host + " still responds to " + l.Node.Name() + " by " + sign
		}
		signs <- sign
	})
	for _, w := range others {
		panics.Go(func() {
			raw, err := json.Marshal(lifeQuestion{Host: host, Ago: time.Since(after), Look: look})
			if err == nil {
				raw, err = l.Node.Call(ctx, w, LivenessMethod, raw)
			}
			sign := ""
			if err == nil && json.Unmarshal(raw, &sign) == nil && sign != "" {
				sign = host + " still responds to " + w + " by " + sign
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

// maxLook bounds what another witness may ask for.
const maxLook = 5 * time.Second

// HandleLiveness looks for another witness.
func (l *LivenessProber) HandleLiveness(ctx context.Context, _ string, req []byte) ([]byte, error) {
	var q lifeQuestion
	if err := json.Unmarshal(req, &q); err != nil {
		return nil, &entry.Error{Code: entry.CodeInvalid, Msg: "cannot decode the liveness request"}
	}
	return json.Marshal(l.look(ctx, q.Host, time.Now().Add(-max(q.Ago, 0)), min(q.Look, maxLook)))
}

// look returns what this witness hears of a host within a time, or "".
func (l *LivenessProber) look(ctx context.Context, host string, after time.Time, limit time.Duration) string {
	s := l.Node.State()
	spec := s.Config.Host(host)
	if spec == nil {
		return ""
	}
	ctx, cancel := whileAwake(ctx, limit)
	defer cancel()
	found := make(chan string, 1)
	say := func(text string) {
		select {
		case found <- text:
			cancel()
		default:
		}
	}
	var all panics.Group
	places, _ := services(s, spec)
	for _, to := range places {
		all.Go(func() {
			if l.answers(ctx, to) {
				say("accepting connections on " + to.addr)
			}
		})
	}
	all.Go(func() {
		for {
			for _, text := range spec.Addresses {
				addr, err := netip.ParseAddr(text)
				if err == nil && l.Sockets.LastReceived(addr.Unmap(), time.Time{}).After(after) {
					say("keeping its connection from " + text + " active")
				}
			}
			if l.Renewals.last(host).at.After(after) {
				say("renewing its lease")
			}
			if retry.Sleep(ctx, socketPoll); ctx.Err() != nil {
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

// answers says whether a service takes what is sent to it. A hung program does not
// read it, but its kernel acknowledges it, and that is what this is about.
func (l *LivenessProber) answers(ctx context.Context, to service) bool {
	conn, err := l.Dial(ctx, "tcp", to.addr)
	if err != nil {
		l.Overload.RecordError(err)
		return false
	}
	defer conn.Close()
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return true
	}
	if _, err := conn.Write(to.hello); err != nil {
		return false
	}
	for ctx.Err() == nil {
		if taken(tcp) {
			return true
		}
		retry.Sleep(ctx, time.Millisecond)
	}
	return false
}
