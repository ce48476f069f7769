// Package drain has what the drivers of poolers and balancers share: several consoles side by side, attempts until one has an
// answer, and which address is whose. docs/draining.md is the page.
package drain

import (
	"context"
	"errors"
	"net"
	"strconv"
	"strings"
	"time"

	"quorate/fencing"
	"quorate/internal/panics"
	"quorate/witness/agenda"
	"quorate/witness/recovery"
)

// Dial opens a connection from this witness.
type Dial = func(ctx context.Context, network, address string) (net.Conn, error)

// Refusal is an error that another attempt would meet again. Its text says what to do.
type Refusal string

func (r Refusal) Error() string { return string(r) }

// Look is the time between two looks at a console.
const Look = 50 * time.Millisecond

// Addresses reads the setting "address": one or more of host:port.
func Addresses(faults *fencing.Faults, setting string) []string {
	list := fencing.List(setting)
	if len(list) == 0 {
		faults.Add("address: is needed, as HOST:PORT; separate several by commas")
	}
	for _, a := range list {
		host, port, _ := net.SplitHostPort(a)
		if n, err := strconv.ParseUint(port, 10, 16); host == "" || n == 0 || err != nil {
			faults.Add("address: %q is not HOST:PORT", a)
		}
	}
	return list
}

// Names reads a setting with one or more names that will stand in commands.
func Names(faults *fencing.Faults, key, setting string) []string {
	list := fencing.List(setting)
	if len(list) == 0 {
		faults.Add("%s: is needed; separate several by commas", key)
	}
	for _, name := range list {
		if !Plain(name) {
			faults.Add("%s: %q may have only letters, digits and _ . : -", key, name)
		}
	}
	return list
}

// Plain says whether a name can stand in a command without ending it.
func Plain(name string) bool {
	return name != "" && strings.Trim(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_.:-") == ""
}

// Each calls do for all addresses side by side, and again after an error that is no [Refusal], until ctx ends. The outcome is
// good if all are, and has the words of each after "WHAT at ADDRESS".
func Each(ctx context.Context, what string, addresses []string, do func(ctx context.Context, address string) (string, error)) recovery.Outcome {
	texts, errs := make([]string, len(addresses)), make([]error, len(addresses))
	var group panics.Group
	for i, address := range addresses {
		group.Go(func() {
			for pause := Look; ; pause = min(2*pause, time.Second) {
				text, err := do(ctx, address)
				if err == nil || errs[i] == nil || ctx.Err() == nil { // the end of time says less than what came before it
					errs[i] = err
				}
				if err == nil {
					texts[i] = what + " at " + address + " " + text
					return
				}
				if refused := errors.As(err, new(Refusal)); refused || !agenda.Sleep(ctx, pause) {
					texts[i] = what + " at " + address + ": " + errs[i].Error()
					return
				}
			}
		})
	}
	group.Wait()
	return recovery.Outcome{OK: errors.Join(errs...) == nil, Text: strings.Join(texts, "; ")}
}

// Connect opens a connection that drops what it has not delivered when it is closed. Else the kernel would deliver an order to
// hold clients back when a cut has healed, long after its sender gave up.
func Connect(ctx context.Context, dial Dial, address string) (net.Conn, error) {
	conn, err := dial(ctx, "tcp", address)
	if tcp, ok := conn.(*net.TCPConn); ok && err == nil {
		_ = tcp.SetLinger(0) // it fails only for a connection that has ended
	}
	return conn, err
}

// Whose returns the member at an address and a port, or "". The port counts only among members that share an address.
func Whose(w recovery.Work, address, port string) (member string) {
	for _, m := range w.Members {
		if m.Address == address && (member == "" || strconv.Itoa(int(m.Port)) == port) {
			member = m.Member
		}
	}
	return member
}

// Patience is how long a drain waits for clients to finish: as declared, but for half of the step's time at most, and not at
// all for a holder that is given up.
func Patience(w recovery.Work, declared time.Duration) time.Duration {
	if w.Mode == recovery.ModeFailover || w.Mode == recovery.ModeAfter {
		return 0
	}
	return min(declared, w.Left/2)
}
