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

// Provider reads and writes the records of DNS zones. Zone names have no trailing dot. Record names
// are relative to their zone, and "@" is the zone apex. A Provider is not safe for concurrent use.
type Provider interface {
	// GetRecords returns the A, AAAA, CNAME and TXT records of the given names.
	GetRecords(ctx context.Context, zone string, names ...string) ([]libdns.Record, error)
	// ReplaceRecords atomically replaces old, which GetRecords has returned, with next. A TTL of 0
	// selects the default for names that follow a failover, which is 30 s or the provider's
	// minimum.
	//
	// The error wraps ErrRefused if the provider rejected the change and applied none of it, for
	// example because old no longer exists. After any other error, the change may have been
	// applied.
	ReplaceRecords(ctx context.Context, zone string, old, next []libdns.Record) error
}

// ErrRefused means that a provider rejected a change and applied none of it.
var ErrRefused = errors.New("refused")

// BusyError means that a provider accepts no requests until RetryAfter has passed.
type BusyError struct {
	RetryAfter time.Duration
	Text       string
}

func (e *BusyError) Error() string { return e.Text }

// defaultTTL is the TTL of names that follow a failover, unless another TTL is configured.
const defaultTTL = 30 * time.Second

// Target is a DNS name at a provider whose addresses are kept up to date.
type Target struct {
	Provider Provider
	Zone     string
	// Record is the name, relative to Zone.
	Record string
	TTL    time.Duration // A TTL of 0 selects the default of Provider.ReplaceRecords.
	// VerifyLeader is called immediately before each change. It returns an error if this witness
	// can no longer prove that it is the leader, and the change is then not made.
	VerifyLeader func(ctx context.Context) error
}

// markerPrefix starts the text of the marker. The marker is a TXT record that accompanies the
// addresses, and holds the index of the Raft log entry for which they were written. Every change of
// the addresses also replaces the marker.
const markerPrefix = "quorate entry "

// maxReads limits the read-and-change rounds of one Write. It allows two changes for a new name,
// one read that verifies them, and three lost races with other writers.
const maxReads = 6

// targetState describes the records that a Target currently has at the provider.
type targetState struct {
	// records holds the markers and the address records.
	records   []libdns.Record
	hasMarker bool
	entry     uint64 // entry is the highest Raft log index in any marker.
	// addresses holds the values of the address records, sorted.
	addresses []string
}

// Write makes addresses the only addresses of the name, and reads them back to verify the result.
// entry is the index of the Raft log entry that the addresses come from. Write reports whether it
// changed anything.
//
// Write refuses to overwrite records that were written for a later entry, so that a witness with
// stale data cannot restore the address of an old primary.
//
// A name without a marker (see markerPrefix) first gets a marker for entry 0, in a separate change.
// Every change of the addresses then deletes a marker that the writer has read. Only one of several
// concurrent writers can do that, even at providers that have no "create only if absent" condition.
func (t *Target) Write(ctx context.Context, entry uint64, addresses []string) (changed bool, err error) {
	want, err := normalizeAddresses(addresses)
	if err != nil {
		return false, err
	}
	var refused error
	var before []libdns.Record
	for range maxReads {
		current, err := t.readState(ctx)
		switch {
		case err != nil:
			return changed, err
		case current.entry > entry:
			return changed, fmt.Errorf("this update is outdated and was skipped. "+
				"The DNS provider already has a newer version of the record (version %d)",
				current.entry)
		case current.entry == entry && slices.Equal(current.addresses, want):
			return changed, nil
		case refused != nil && areSameRecords(current.records, before):
			// The records are unchanged, so the last change did not lose a race with another
			// writer. The provider rejects the change itself.
			return changed, refused
		}
		if err := t.VerifyLeader(ctx); err != nil {
			return changed, err
		}
		old, next := current.records, t.buildRecords(entry, want)
		if !current.hasMarker {
			old = nil
			next = t.buildRecords(0, nil)
		}
		refused = t.Provider.ReplaceRecords(ctx, t.Zone, old, next)
		if refused != nil && !errors.Is(refused, ErrRefused) {
			return changed, refused
		}
		changed = changed || refused == nil
		before = current.records
	}
	if refused != nil {
		return changed, refused
	}
	return changed, errors.New("the DNS record still has the wrong value after repeated updates. Another client may " +
		"be overwriting the record, or the provider may be ignoring the updates")
}

// areSameRecords reports whether two lists contain the same records in the same order.
func areSameRecords(first, second []libdns.Record) bool {
	return slices.EqualFunc(first, second, func(a, b libdns.Record) bool { return a.RR() == b.RR() })
}

// normalizeAddresses returns the IP addresses sorted and in their canonical text form, so that
// lists can be compared.
func normalizeAddresses(addresses []string) ([]string, error) {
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

// markerName returns the name of the marker record, relative to the zone.
func (t *Target) markerName() string {
	if t.Record == "@" {
		return "_quorate"
	}
	return "_quorate." + t.Record
}

// readState reads the addresses and the marker of the target from the provider. It returns an error
// if the name has a CNAME record, or if the marker's name has a TXT record that Quorate did not
// write.
func (t *Target) readState(ctx context.Context) (*targetState, error) {
	found, err := t.Provider.GetRecords(ctx, t.Zone, t.Record, t.markerName())
	if err != nil {
		return nil, err
	}
	out := &targetState{}
	for _, record := range found {
		rr := record.RR()
		switch {
		case rr.Name == t.markerName() && rr.Type == "TXT":
			number, hasPrefix := strings.CutPrefix(rr.Data, markerPrefix)
			entry, err := strconv.ParseUint(number, 10, 64)
			if !hasPrefix || err != nil {
				return nil, fmt.Errorf("the TXT record %s.%s has a value that Quorate did not write. Quorate uses "+
					"this record to track its updates. Delete the TXT record so that updates can continue. Its "+
					"current value is %.60q",
					rr.Name, t.Zone, rr.Data)
			}
			out.hasMarker = true
			out.entry = max(out.entry, entry)
		case rr.Name == t.Record && (rr.Type == "A" || rr.Type == "AAAA"):
			out.addresses = append(out.addresses, rr.Data)
		case rr.Name == t.Record && rr.Type == "CNAME":
			return nil, fmt.Errorf("cannot write address records because %s.%s has a CNAME record. "+
				"Delete the CNAME record", rr.Name, t.Zone)
		default:
			continue
		}
		out.records = append(out.records, record)
	}
	slices.Sort(out.addresses)
	return out, nil
}

// buildRecords returns the marker for a Raft log entry, followed by one record for each address.
// The addresses must be valid.
func (t *Target) buildRecords(entry uint64, addresses []string) []libdns.Record {
	out := []libdns.Record{
		libdns.TXT{Name: t.markerName(), TTL: t.TTL, Text: markerPrefix + strconv.FormatUint(entry, 10)},
	}
	for _, text := range addresses {
		out = append(out, libdns.Address{Name: t.Record, TTL: t.TTL, IP: netip.MustParseAddr(text)})
	}
	return out
}
