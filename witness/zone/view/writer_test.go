package view

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"quorate/dnsfailover"
	"quorate/test/lab/memlog"
	"quorate/witness"
)

// A new configuration may leave no room for a record that a program has written. Only that one goes: all
// others are answered, and programs can write on.
func TestWrittenRecordsBesideNewDeclaredOnes(t *testing.T) {
	for _, declared := range []string{"h CNAME www", "h NS ns.other.test.", "@ A 10.0.0.9\nh DNAME other.test.", "a.b.h CNAME www", "pool h", "cluster h"} {
		l := memlog.New()
		w := &Writer{Node: l}
		configure := func(records string) {
			t.Helper()
			cfg := config(records)
			switch records {
			case "pool h":
				cfg = config("")
				cfg.Pools = []witness.PoolSpec{{Name: "h", Zone: "db.test", Check: witness.CheckSpec{Kind: witness.CheckNone}, Targets: []witness.TargetSpec{{Name: "x", Data: map[string]string{"TXT": "new"}}}}}
			case "cluster h":
				cfg = config("")
				cfg.Clusters = append(cfg.Clusters, witness.ClusterSpec{Name: "h", Kind: witness.KindPatroni, Fencing: witness.FencingNone, Zone: "db.test", Members: []witness.MemberSpec{{Name: "x", Host: "db2"}}})
				cfg.Hosts = append(cfg.Hosts, witness.Host{Name: "db2", Addresses: []string{"10.0.1.2"}})
			}
			l.Must(t, witness.Configure{Config: cfg})
		}
		write := func(texts ...string) error {
			var rrs []dns.RR
			for _, text := range texts {
				rr, err := dns.NewRR(text)
				if err != nil {
					t.Fatal(err)
				}
				rrs = append(rrs, rr)
			}
			_, err := w.Write(t.Context(), dnsfailover.Change{Zone: "db.test.", Base: l.State().DNSIndex, By: "k", Records: rrs})
			return err
		}
		l.Must(t, witness.Bootstrap{ClusterID: 1, Level: witness.Level})
		configure("")
		if err := write("h.db.test. 60 TXT old", "x.h.db.test. 60 TXT old", "a.b.h.db.test. 60 TXT old", "g.db.test. 60 A 10.0.0.7"); err != nil {
			t.Fatal(err)
		}
		configure(declared)
		if err := write("k.db.test. 60 A 10.0.0.8"); err != nil {
			t.Errorf("%q: a program cannot write any more: %v", declared, err)
		}
		v, err := new(Builder).View(l.State())
		if err != nil {
			t.Errorf("%q: %v", declared, err)
		}
		var text strings.Builder
		if err := v.WriteZone(&text, "db.test"); err != nil {
			t.Fatal(err)
		}
		for _, want := range []string{"g.db.test.\t60\tIN\tA\t10.0.0.7", "k.db.test.\t60\tIN\tA\t10.0.0.8"} {
			if !strings.Contains(text.String(), want) {
				t.Errorf("%q: no %s in\n%s", declared, want, &text)
			}
		}
	}
}

// The witnesses make their catalog zone themselves. Nobody waits there for another view.
func TestNobodyWritesIntoTheCatalog(t *testing.T) {
	l := memlog.New()
	_, err := (&Writer{Node: l}).Write(t.Context(), dnsfailover.Change{Zone: "catalog.test.", Base: l.State().DNSIndex})
	if !errors.Is(err, dnsfailover.ErrRefused) {
		t.Error(err)
	}
}

// Who looks for a record in the configuration that a program has written shall be told.
func TestTraceTellsWhoWroteARecord(t *testing.T) {
	l := memlog.New()
	w := &Writer{Node: l}
	for _, c := range []witness.Command{witness.Bootstrap{ClusterID: 1, Level: witness.Level}, witness.Configure{Config: config("mail A 10.0.0.1\nftp A 10.0.0.2")}} {
		l.Must(t, c)
	}
	var records []dns.RR
	for _, text := range []string{"mail.db.test. 60 A 10.0.0.9", "_acme-challenge.db.test. 60 A 10.0.0.8"} {
		rr, err := dns.NewRR(text)
		if err != nil {
			t.Fatal(err)
		}
		records = append(records, rr)
	}
	for _, text := range []string{"mail.db.test. 60 A 10.0.0.1", "ftp.db.test. 60 A 10.0.0.2"} { // declared ones stay
		rr, _ := dns.NewRR(text)
		records = append(records, rr)
	}
	if _, err := w.Write(t.Context(), dnsfailover.Change{Zone: "db.test.", Base: l.State().DNSIndex, By: "k", Records: records}); err != nil {
		t.Fatal(err)
	}
	v, err := new(Builder).View(l.State())
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{
		"mail.db.test": "a static record of the configuration, and what a program has added", "ftp.db.test": "a static record of the configuration",
		"_acme-challenge.db.test": "written by a program",
	} {
		tr, err := v.Trace(name, "A", 0, netip.Addr{})
		if err != nil {
			t.Fatal(err)
		}
		if got := How(l.State(), &tr.Steps[0]); !strings.HasPrefix(got, want) || name == "ftp.db.test" && got != want {
			t.Errorf("%s: %q, not %q", name, got, want)
		}
	}
}

// A program with thousands of hosts fills its own room, is warned of before, and takes none from another one.
func TestEachKeyHasItsOwnRoom(t *testing.T) {
	l := memlog.New()
	for _, c := range []witness.Command{witness.Bootstrap{ClusterID: 1, Level: witness.Level}, witness.Configure{Config: config("")}} {
		l.Must(t, c)
	}
	write := func(key, name string, class uint16) error {
		rr := &dns.TXT{Hdr: dns.RR_Header{Name: name + ".db.test.", Rrtype: dns.TypeTXT, Class: class, Ttl: 60}, Txt: slices.Repeat([]string{strings.Repeat("x", 250)}, 40)}
		_, err := (&Writer{Node: l}).Write(t.Context(), dnsfailover.Change{Zone: "db.test.", Base: l.State().DNSIndex, By: key, Records: []dns.RR{rr}})
		return err
	}
	var full error
	for i := 0; full == nil && i < 100; i++ {
		full = write("dhcp", fmt.Sprint("h", i), dns.ClassINET)
	}
	if !errors.Is(full, dnsfailover.ErrRefused) || !strings.Contains(full.Error(), "key dhcp") {
		t.Errorf("at the limit: %v", full)
	}
	warned := false
	for _, e := range l.State().Events(0) {
		warned = warned || e.Kind == "records-room"
	}
	if !warned {
		t.Error("no warning before")
	}
	if err := write("acme", "_acme-challenge", dns.ClassINET); err != nil {
		t.Errorf("another key: %v", err)
	}
	if err := errors.Join(write("acme", "h0", dns.ClassANY), write("dhcp", "new", dns.ClassINET)); err != nil {
		t.Errorf("what another key takes away makes room: %v", err)
	}
	if text := l.State().Written("db.test"); strings.Contains(text, "h0 ") || !strings.Contains(text, "h1 ") || !strings.Contains(text, "_acme-challenge ") {
		t.Error("the zone is not what both have written")
	}
}
