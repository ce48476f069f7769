package main

import (
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"quorate/dnsfailover"
	"quorate/witness"
	"quorate/witness/zone/view"
)

// dnsSource shows the DNS server the answers that follow from the state.
type dnsSource struct {
	node interface {
		State() *witness.State
		Changed() <-chan struct{}
		Contact() time.Duration
	}
	log     *slog.Logger
	builder *view.Builder
	latest  atomic.Pointer[builtView]
	server  *dnsfailover.Server // that answers from it; nil without one
}

// builtView is a view, and what it was made of beside the state's DNS index.
type builtView struct {
	*dnsfailover.View
	lacks *witness.DataKey // the first data key there was when the key of a zone could not be opened
	whole bool             // all could
}

var _ dnsfailover.Source = (*dnsSource)(nil)

// View returns the picture for the present state. It is built once for each
// entry that changes an answer, and again when this witness may have been given a data key
// that it lacked.
func (d *dnsSource) View() *dnsfailover.View {
	s := d.node.State()
	var keys *witness.DataKey // their slice is replaced when anything about them changes
	if all := s.DataKeys(); len(all) > 0 {
		keys = &all[0]
	}
	if v := d.latest.Load(); v != nil && v.Index == s.DNSIndex && (v.whole || v.lacks == keys) {
		return v.View
	}
	v, err := d.builder.View(s)
	if err != nil {
		d.log.Warn("some names are not served", "index", s.DNSIndex, "err", err)
	}
	d.latest.Store(&builtView{v, keys, !errors.Is(err, view.ErrKey)})
	return v
}

func (d *dnsSource) Changed() <-chan struct{} { return d.node.Changed() }
func (d *dnsSource) Contact() time.Duration   { return d.node.Contact() }

// zoneText returns a zone as RFC 1035 text, as this witness serves it.
func (d *dnsSource) zoneText(zone string) (string, error) {
	var b strings.Builder
	if err := d.View().WriteZone(&b, zone); err != nil {
		return "", err
	}
	return b.String(), nil
}
