package provider

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/libdns/libdns"
)

// Module is what a module of libdns has to do for [Plain].
type Module interface {
	libdns.RecordGetter
	libdns.RecordSetter
	libdns.RecordAppender
	libdns.RecordDeleter
}

// Plain makes a provider of any module of libdns, which knows neither conditions nor transactions.
//
// A change begins by taking the old marker away, which only one of several writers can do, and ends
// by adding the new one: half a change has none, and is begun anew. A writer that slept in the middle
// is not kept out, so that a driver made of this needs a time in drivers to look again.
func Plain(m Module) Provider { return plain{m} }

type plain struct{ Module }

// Find implements Provider.
func (p plain) Find(ctx context.Context, zone string, names ...string) ([]libdns.Record, error) {
	all, err := p.GetRecords(ctx, zone+".")
	return only(all, func(r libdns.Record) bool {
		return wanted(r.RR().Type) && slices.Contains(names, relative(absolute(r.RR().Name, zone), zone))
	}), err
}

// Swap implements Provider.
func (p plain) Swap(ctx context.Context, zone string, old, next []libdns.Record) error {
	zone += "."
	isMarker := func(r libdns.Record) bool { return r.RR().Type == "TXT" }
	if marks := only(old, isMarker); len(marks) > 0 {
		gone, err := p.DeleteRecords(ctx, zone, marks)
		if err != nil {
			return err
		}
		if len(gone) < len(marks) {
			return fmt.Errorf("%w: somebody else writes the name", ErrRefused)
		}
	}
	addresses := only(next, func(r libdns.Record) bool { return !isMarker(r) })
	if len(addresses) > 0 {
		if _, err := p.SetRecords(ctx, zone, addresses); err != nil {
			return err
		}
	}
	sets := setsOf(addresses)
	if left := only(old, func(r libdns.Record) bool { return !isMarker(r) && !has(sets, setOf(r)) }); len(left) > 0 {
		if _, err := p.DeleteRecords(ctx, zone, left); err != nil {
			return err
		}
	}
	_, err := p.AppendRecords(ctx, zone, only(next, isMarker)) // beside that of another writer, if there is one
	return err
}

func only(records []libdns.Record, keep func(libdns.Record) bool) []libdns.Record {
	return slices.DeleteFunc(slices.Clone(records), func(r libdns.Record) bool { return !keep(r) })
}

// deleteEach is DeleteRecords for an API that takes them one by one. What is not there any more is left out, and no error.
func deleteEach(records []libdns.Record, remove func(libdns.Record) error) (gone []libdns.Record, _ error) {
	for _, r := range records {
		if err := remove(r); err == nil {
			gone = append(gone, r)
		} else if !errors.Is(err, errMissing) {
			return gone, err
		}
	}
	return gone, nil
}
