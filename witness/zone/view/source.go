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

// Source provides the DNS server with the view for the current state of a witness. It implements
// dnsfailover.Source.
type Source struct {
	Node witness.Node
	// ContactAge returns how long this witness has had no contact with a quorum.
	ContactAge func() time.Duration
	// InService reports whether the state may be served. While it may not, there are no zones, and
	// resolvers query another witness. Nil means always.
	InService func() bool
	Builder   *Builder
	Log       *slog.Logger

	latest atomic.Pointer[builtView]
}

// builtView is a cached view, with the information that is needed to decide whether to rebuild it.
type builtView struct {
	*dnsfailover.View
	// firstDataKey identifies the data keys, which decrypt the DNSSEC keys, at the time of the
	// build.
	firstDataKey *secret.DataKey
	hasAllKeys   bool // hasAllKeys is true if all DNSSEC keys could be decrypted.
}

var _ dnsfailover.Source = (*Source)(nil)

// View returns the view for the current state. The view is built once for each log entry that
// changes an answer. If a DNSSEC key could not be decrypted, the view is also rebuilt when the data
// keys change, because this witness may then have the missing key.
func (d *Source) View() *dnsfailover.View {
	s := d.Node.State()
	if d.InService != nil && !d.InService() {
		return &dnsfailover.View{Index: s.DNSIndex}
	}
	// The slice of data keys is replaced on every change, so this pointer identifies its version.
	var keys *secret.DataKey
	if all := s.DataKeys(); len(all) > 0 {
		keys = &all[0]
	}
	if cached := d.latest.Load(); cached != nil && cached.Index == s.DNSIndex {
		if cached.hasAllKeys || cached.firstDataKey == keys {
			return cached.View
		}
	}
	v, err := d.Builder.View(s)
	if err != nil {
		d.Log.Warn("some DNS names may not be served. Check their configuration and DNSSEC keys",
			"index", s.DNSIndex, "err", err)
	}
	d.latest.Store(&builtView{v, keys, !errors.Is(err, ErrKeyUnavailable)})
	return v
}

// Changed returns a channel that signals the next change of the state.
func (d *Source) Changed() <-chan struct{} { return d.Node.Changed() }

// QuorumContactAge returns how long this witness has had no contact with a quorum.
func (d *Source) QuorumContactAge() time.Duration { return d.ContactAge() }

// ZoneText returns a zone as RFC 1035 text, as this witness serves it. The API returns this text
// when an operator requests the zone file.
func (d *Source) ZoneText(zone string) (string, error) {
	var b strings.Builder
	if err := d.View().WriteZone(&b, zone); err != nil {
		return "", err
	}
	return b.String(), nil
}
