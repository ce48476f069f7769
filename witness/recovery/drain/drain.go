// Package drain contains the code that the drivers for poolers and load balancers share. It runs a
// step on several instances in parallel, and maps addresses to members. See
// docs/guides/connection-draining.md.
package drain

import (
	"context"
	"errors"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/internal/options"
	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/recovery"
)

// Dial opens a connection from this witness.
type Dial = func(ctx context.Context, network, address string) (net.Conn, error)

// PermanentError is an error that a retry would not resolve. Its text names the next step.
type PermanentError string

func (r PermanentError) Error() string { return string(r) }

const (
	// PollInterval is the time between two queries of an instance.
	PollInterval = 50 * time.Millisecond
	// failedHostTimeout limits how long an instance on the host of a failed primary can delay a
	// step.
	failedHostTimeout = time.Second
)

// ParseAddresses parses the setting "address", which is a comma-separated list of HOST:PORT. It
// adds any validation errors to errs.
func ParseAddresses(errs *options.Errors, setting string) []string {
	list := options.SplitList(setting)
	if len(list) == 0 {
		errs.Add("address: is required, in the form HOST:PORT. Separate multiple addresses with commas")
	}
	for _, a := range list {
		host, port, _ := net.SplitHostPort(a)
		if n, err := strconv.ParseUint(port, 10, 16); host == "" || n == 0 || err != nil {
			errs.Add("address: %q is not in the form HOST:PORT", a)
		}
	}
	return list
}

// ParseNames parses a comma-separated list of names that will be used in commands. It adds an error
// to errs if the list is empty or a name is unsafe. key is the name of the setting.
func ParseNames(errs *options.Errors, key, setting string) []string {
	list := options.SplitList(setting)
	if len(list) == 0 {
		errs.Add("%s: is required. Set it to one or more names from the proxy's configuration, separated by "+
			"commas", key)
	}
	for _, name := range list {
		if !IsSafeName(name) {
			errs.Add("%s: %q is not a valid name. "+
				"A name may contain only letters, digits and the characters _ . : -", key, name)
		}
	}
	return list
}

// IsSafeName reports whether a name can be used in a command without escaping.
func IsSafeName(name string) bool {
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_.:-"
	return name != "" && strings.Trim(name, allowed) == ""
}

// Step is one step of a plan, while a driver runs it.
type Step struct {
	recovery.StepInput
	started time.Time

	mu          sync.Mutex
	effectDelay time.Duration

	unconfirmed atomic.Bool
}

// NewStep returns a Step for an input. A driver must call it as soon as it receives the input,
// because the delay of the step's effect is measured from this call.
func NewStep(input recovery.StepInput) *Step { return &Step{StepInput: input, started: time.Now()} }

// RecordEffect records that an instance has just begun to hold clients back, or to let them
// through, as the time since the start of the step. The outage starts with the first instance and
// ends with the last. A step that begins a drain therefore keeps the first time, and a step that
// ends one keeps the last.
func (s *Step) RecordEffect() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.effectDelay == 0 || s.Step.Action == recovery.DrainEnd {
		// Remaining was the step's time left when the driver received it, so the difference from
		// the timeout is how long the step had already run.
		s.effectDelay = max(s.Step.EffectiveTimeout()-s.Remaining, 0) + time.Since(s.started)
	}
}

// MarkUnconfirmed records that the clients of an instance may not reach the primary, although the
// step succeeds. The reported RTO is then a lower bound.
func (s *Step) MarkUnconfirmed() { s.unconfirmed.Store(true) }

// RunOnAll calls do for all addresses in parallel. It retries after any error but a
// [PermanentError], until the context is done. The step succeeds if all calls do. In the outcome,
// the text that do returns follows "PRODUCT at ADDRESS".
func (s *Step) RunOnAll(
	ctx context.Context,
	product string,
	addresses []string,
	do func(ctx context.Context, address string) (string, error),
) recovery.Outcome {
	texts, errs := make([]string, len(addresses)), make([]error, len(addresses))
	var group panics.Group
	for i, address := range addresses {
		group.Go(func() {
			texts[i], errs[i] = s.runOnInstance(ctx, address, do)
			if errs[i] != nil {
				texts[i] = product + " at " + address + ": " + errs[i].Error()
			} else {
				texts[i] = product + " at " + address + " " + texts[i]
			}
		})
	}
	group.Wait()
	return recovery.Outcome{
		OK:          errors.Join(errs...) == nil,
		Text:        strings.Join(texts, "; "),
		EffectDelay: s.effectDelay,
		Unconfirmed: s.unconfirmed.Load(),
	}
}

// runOnInstance calls do for one address, with retries. It skips an instance on a fenced host, and
// waits only briefly for one on the host of a failed primary. Waiting for a lost instance would
// delay the later steps, and with them the clients of the other instances.
func (s *Step) runOnInstance(
	ctx context.Context, address string, do func(context.Context, string) (string, error),
) (string, error) {
	host, _, _ := net.SplitHostPort(address)
	owner := s.MemberAt(host, "")
	if owner.Fenced {
		return "was skipped, because its host " + owner.Host + " is fenced", nil
	}
	hasFailed := s.IsUnplanned() && owner.Member != "" && owner.Member == s.PreviousPrimary
	if !hasFailed {
		return callWithRetries(ctx, address, do)
	}
	ctx, cancel := context.WithTimeout(ctx, failedHostTimeout)
	defer cancel()
	text, err := callWithRetries(ctx, address, do)
	if err != nil && !errors.As(err, new(PermanentError)) {
		s.MarkUnconfirmed()
		return "was skipped, because it did not respond or returned an error. It runs on the host of the failed " +
			"primary, so it may also be down", nil
	}
	return text, err
}

// callWithRetries calls do, with backoff, until it succeeds, returns a PermanentError, or the
// context is done. After a failure, it returns the last error from before the context was done, if
// there is one.
func callWithRetries(
	ctx context.Context, address string, do func(context.Context, string) (string, error),
) (text string, cause error) {
	for pause := PollInterval; ; pause = retry.Backoff(pause, 250*time.Millisecond) {
		text, err := do(ctx, address)
		if err == nil {
			return text, nil
		}
		if cause == nil || !IsContextDone(ctx) { // The error before a timeout explains more than the timeout.
			cause = err
		}
		if errors.As(err, new(PermanentError)) || !retry.Sleep(ctx, pause) {
			return "", cause
		}
	}
}

// IsContextDone reports whether a context is done. A network call can fail at the deadline a moment
// before the context itself reports it.
func IsContextDone(ctx context.Context) bool {
	deadline, hasDeadline := ctx.Deadline()
	return ctx.Err() != nil || hasDeadline && !time.Now().Before(deadline)
}

// IsUnplanned reports whether the step follows the loss of a primary.
func (s *Step) IsUnplanned() bool {
	return s.Mode == recovery.ModeFailover || s.Mode == recovery.ModeAfterFailover
}

// DrainTimeout returns how long a drain waits for clients to finish. That is the configured time,
// but at most half of the step's time limit, and 0 for a primary that has failed.
func (s *Step) DrainTimeout(configured time.Duration) time.Duration {
	if s.IsUnplanned() {
		return 0
	}
	return min(configured, s.Remaining/2)
}

// MemberAt returns the member on a host, given as an address or a name, or the zero value. The port
// matters only if several members share the host. A name matches by its first label.
func (s *Step) MemberAt(host, port string) (found recovery.MemberLocation) {
	if strings.HasPrefix(host, "primary."+s.Step.Cluster+".") { // This name follows the primary.
		return found
	}
	label, _, _ := strings.Cut(host, ".")
	for _, m := range s.Members {
		hasAddress := m.Address == host || slices.Contains(m.Addresses, host)
		hasName := m.Host == host || m.Host == label && net.ParseIP(host) == nil
		isBest := found.Member == "" || strconv.Itoa(int(m.Port)) == port
		isOnHost := host != "" && (hasAddress || hasName)
		if isOnHost && isBest {
			found = m
		}
	}
	return found
}

// HasPooler reports whether a PgBouncer on a member's host is an endpoint of the cluster. Each
// element of s.Poolers is the comma-separated address list of one such endpoint.
func (s *Step) HasPooler(member recovery.MemberLocation) bool {
	return slices.ContainsFunc(options.SplitList(strings.Join(s.Poolers, ",")), func(address string) bool {
		host, _, _ := net.SplitHostPort(address)
		return s.MemberAt(host, "").Address == member.Address
	})
}

// Connect opens a connection that discards unsent data when it is closed. The kernel would
// otherwise deliver a command to hold clients back when a partition heals, long after its sender
// gave up.
func Connect(ctx context.Context, dial Dial, address string) (net.Conn, error) {
	conn, err := dial(ctx, "tcp", address)
	if tcp, ok := conn.(*net.TCPConn); ok && err == nil {
		_ = tcp.SetLinger(0) // This fails only for a connection that has ended.
	}
	return conn, err
}
