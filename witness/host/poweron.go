package host

import (
	"iter"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// AutoPowerOn is the state of the automatic power-on of a host.
type AutoPowerOn struct {
	// FencedIndex is the HostState.FencedIndex of the power-off that will be undone automatically,
	// or 0. A later confirmation of a power-off has another index, so it cancels the power-on.
	FencedIndex uint64 `json:"proof,omitempty"`

	// NotBefore is the earliest time of the next attempt.
	NotBefore entry.Time `json:"not_before,omitempty"`

	// Attempts counts the failed attempts since the power-off, and LastError describes the last.
	Attempts  int             `json:"attempts,omitempty"`
	LastError message.Message `json:"last_error,omitzero"`

	// LastSuccess is the time of the last successful automatic power-on, or 0. The rate limit uses
	// it.
	LastSuccess entry.Time `json:"last,omitempty"`

	// KeepOff is set when an operator or a client requests or confirms a power-off, whatever the
	// result of the request. It is cleared by a power-on request, and when the host becomes
	// primary.
	KeepOff bool `json:"keep_off,omitempty"`
}

// AwaitsPowerOn reports whether the host is fenced and an automatic power-on is scheduled.
func (h *HostState) AwaitsPowerOn() bool {
	return h.Fenced && h.PowerOn.FencedIndex != 0 && h.PowerOn.FencedIndex == h.FencedIndex
}

// AwaitingPowerOn returns the names of the hosts for which an automatic power-on is scheduled.
func (s *Inventory) AwaitingPowerOn() iter.Seq2[string, struct{}] { return s.awaitingPowerOn.All() }

// AnyAwaitsPowerOn reports whether an automatic power-on is scheduled for any host.
func (s *Inventory) AnyAwaitsPowerOn() bool { return s.awaitingPowerOn.Len() > 0 }

// indexPowerOn adds the host to the awaitingPowerOn index, or removes it, to match its state.
func (s *Inventory) indexPowerOn(h *HostState) {
	_, indexed := s.awaitingPowerOn.Get(h.Name)
	switch {
	case h.AwaitsPowerOn() && !indexed:
		s.awaitingPowerOn = s.awaitingPowerOn.Set(h.Name, struct{}{})
	case !h.AwaitsPowerOn() && indexed:
		s.awaitingPowerOn = s.awaitingPowerOn.Delete(h.Name)
	}
}
