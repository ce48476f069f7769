package view

import (
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/secret"
)

// Source shows the DNS server the answers that follow from the state.
type Source struct {
	Node witness.Node
	// ContactAge says for how long this witness has had no contact with a quorum.
	ContactAge func() time.Duration
	// InService reports whether the state may be served. While it may not, there are no zones, and
	// resolvers query another witness. Nil means always.
	InService func() bool
	Builder   *Builder
	Log       *slog.Logger

	latest atomic.Pointer[builtView]
}

// builtView is a view, and what it was made of beside the state's DNS index.
type builtView struct {
	*dnsfailover.View
	lacks *secret.DataKey // the first data key there was when the key of a zone could not be opened
	whole bool            // all could
}

var _ dnsfailover.Source = (*Source)(nil)

// View returns the picture for the present state. It is built once for each
// entry that changes an answer, and again when this witness may have been given a data key
// that it lacked.
func (d *Source) View() *dnsfailover.View {
	s := d.Node.State()
	if d.InService != nil && !d.InService() {
		return &dnsfailover.View{Index: s.DNSIndex}
	}
	var keys *secret.DataKey // their slice is replaced when anything about them changes
	if all := s.DataKeys(); len(all) > 0 {
		keys = &all[0]
	}
	if v := d.latest.Load(); v != nil && v.Index == s.DNSIndex && (v.whole || v.lacks == keys) {
		return v.View
	}
	v, err := d.Builder.View(s)
	if err != nil {
		d.Log.Warn("some DNS names are not served because of errors in their configuration or DNSSEC keys", "index", s.DNSIndex, "err", err)
	}
	d.latest.Store(&builtView{v, keys, !errors.Is(err, ErrKeyUnavailable)})
	return v
}

func (d *Source) Changed() <-chan struct{}        { return d.Node.Changed() }
func (d *Source) QuorumContactAge() time.Duration { return d.ContactAge() }

// ZoneText returns a zone as RFC 1035 text, as this witness serves it.
func (d *Source) ZoneText(zone string) (string, error) {
	var b strings.Builder
	if err := d.View().WriteZone(&b, zone); err != nil {
		return "", err
	}
	return b.String(), nil
}
