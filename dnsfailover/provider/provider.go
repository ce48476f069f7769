package provider

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/libdns/libdns"
)

// Provider reads and writes records of zones. Zones have no final dot; names of records are
// relative to their zone, "@" is the zone itself. It is for one goroutine at a time.
type Provider interface {
	// GetRecords returns the A, AAAA, CNAME and TXT records at some names.
	GetRecords(ctx context.Context, zone string, names ...string) ([]libdns.Record, error)
	// ReplaceRecords puts next in the place of old, which Find has returned: all or nothing. A TTL of 0
	// is the usual one of a name that follows a failover: 30 s, or the least that the provider
	// takes. The error wraps ErrRefused if the provider has looked at the change and made
	// none of it, as when old is not there any more. After others the change may have been made.
	ReplaceRecords(ctx context.Context, zone string, old, next []libdns.Record) error
}

// ErrRefused says that a provider has not made a change.
var ErrRefused = errors.New("refused")

// BusyError says that a provider takes no requests for a time.
type BusyError struct {
	RetryAfter time.Duration
	Text       string
}

func (e *BusyError) Error() string { return e.Text }

// usualTTL is that of names that follow a failover.
const usualTTL = 30 * time.Second

// Target is a name that is kept up to date.
type Target struct {
	Provider Provider
	Zone     string
	Record   string
	TTL      time.Duration // 0 = as Provider.ReplaceRecords has it
	// VerifyLeader proves right before each change that it may still be made.
	VerifyLeader func(ctx context.Context) error
}

// marker is the text of a TXT record beside the addresses, with the number of the log entry that
// they are from. It is taken away and set anew together with them.
const marker = "quorate entry "

// maxLooks bounds one Write: two changes for a new name, a look after them, and three races.
const maxLooks = 6

// present is what stands at a target.
type present struct {
	records   []libdns.Record
	marked    bool
	entry     uint64 // the highest
	addresses []string
}

// Write makes these the only addresses of the name, and looks whether they are. It says whether
// there was anything to change, and refuses to overwrite what a later entry of the log has written.
//
// A name without a marker is given one with the entry 0 first, by itself. Every change of the
// addresses then takes away a marker that it has seen, which only one of several writers can do,
// even at providers that cannot say "only if there is none".
func (t *Target) Write(ctx context.Context, entry uint64, addresses []string) (changed bool, err error) {
	want, err := canonical(addresses)
	if err != nil {
		return false, err
	}
	var refused error
	var before []libdns.Record
	for range maxLooks {
		now, err := t.look(ctx)
		switch {
		case err != nil:
			return changed, err
		case now.entry > entry:
			return changed, fmt.Errorf("the DNS record was not changed because this witness has older data. "+
				"The record was last written for Raft log entry %d, which is newer than the update of this witness", now.entry)
		case now.entry == entry && slices.Equal(now.addresses, want):
			return changed, nil
		case refused != nil && slices.EqualFunc(now.records, before, func(a, b libdns.Record) bool { return a.RR() == b.RR() }):
			return changed, refused // nobody was faster: it is about the change
		}
		if err := t.VerifyLeader(ctx); err != nil {
			return changed, err
		}
		old, next := now.records, t.records(entry, want)
		if !now.marked {
			old, next = nil, t.records(0, nil)
		}
		if refused = t.Provider.ReplaceRecords(ctx, t.Zone, old, next); refused != nil && !errors.Is(refused, ErrRefused) {
			return changed, refused
		}
		changed = changed || refused == nil
		before = now.records
	}
	if refused != nil {
		return changed, refused
	}
	return changed, errors.New("the DNS record still differs after repeated updates. Another client may be overwriting the record, or the provider may be ignoring the updates")
}

func canonical(addresses []string) ([]string, error) {
	var out []string
	for _, text := range addresses {
		addr, err := netip.ParseAddr(text)
		if err != nil {
			return nil, err
		}
		out = append(out, addr.String())
	}
	slices.Sort(out)
	return out, nil
}

func (t *Target) markerName() string {
	if t.Record == "@" {
		return "_quorate"
	}
	return "_quorate." + t.Record
}

func (t *Target) look(ctx context.Context) (*present, error) {
	found, err := t.Provider.GetRecords(ctx, t.Zone, t.Record, t.markerName())
	if err != nil {
		return nil, err
	}
	out := &present{}
	for _, record := range found {
		rr := record.RR()
		switch {
		case rr.Name == t.markerName() && rr.Type == "TXT":
			number, ours := strings.CutPrefix(rr.Data, marker)
			entry, err := strconv.ParseUint(number, 10, 64)
			if !ours || err != nil {
				return nil, fmt.Errorf("the TXT record %s.%s blocks updates. Quorate needs this name to track its "+
					"updates, but did not write the record. Delete the record, which contains %.60q", rr.Name, t.Zone, rr.Data)
			}
			out.marked, out.entry = true, max(out.entry, entry)
		case rr.Name == t.Record && (rr.Type == "A" || rr.Type == "AAAA"):
			out.addresses = append(out.addresses, rr.Data)
		case rr.Name == t.Record && rr.Type == "CNAME":
			return nil, fmt.Errorf("cannot write address records because %s.%s has a CNAME record. Delete the CNAME record", rr.Name, t.Zone)
		default:
			continue
		}
		out.records = append(out.records, record)
	}
	slices.Sort(out.addresses)
	return out, nil
}

func (t *Target) records(entry uint64, addresses []string) []libdns.Record {
	out := []libdns.Record{libdns.TXT{Name: t.markerName(), TTL: t.TTL, Text: marker + strconv.FormatUint(entry, 10)}}
	for _, text := range addresses {
		out = append(out, libdns.Address{Name: t.Record, TTL: t.TTL, IP: netip.MustParseAddr(text)})
	}
	return out
}
