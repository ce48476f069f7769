package view

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/pool"
	"github.com/quorate/quorate/witness/zone"
)

// writeRecords writes into db.test, as a program with the key "k" does.
func writeRecords(t *testing.T, l *memlog.Node, texts ...string) error {
	var records []dns.RR
	for _, text := range texts {
		records = append(records, must.Get(dns.NewRR(text))(t))
	}
	_, err := (&Writer{Node: l}).Write(t.Context(), dnsfailover.Update{Zone: "db.test.", BaseIndex: l.State().DNSIndex, KeyName: "k", Records: records})
	return err
}

// A new configuration may leave no room for a record that a program has written. Only that one goes: all
// others are answered, and programs can write on.
func TestWrittenRecordsBesideNewDeclaredOnes(t *testing.T) {
	for _, declared := range []string{"h CNAME www", "h NS ns.other.test.", "@ A 10.0.0.9\nh DNAME other.test.", "a.b.h CNAME www", "pool h", "cluster h"} {
		l := newFixture(t, config("")).Node
		must.NoError(t, writeRecords(t, l, "h.db.test. 60 TXT old", "x.h.db.test. 60 TXT old", "a.b.h.db.test. 60 TXT old", "g.db.test. 60 A 10.0.0.7"))
		cfg := config("")
		switch declared {
		case "pool h":
			cfg.Pools = []pool.PoolSpec{{Name: "h", Zone: "db.test", Check: pool.CheckSpec{Kind: pool.CheckNone}, Targets: []pool.TargetSpec{{Name: "x", DNSRecords: map[string]string{"TXT": "new"}}}}}
		case "cluster h":
			cfg.Clusters = append(cfg.Clusters, cluster.ClusterSpec{Name: "h", Kind: patroni.Name, Fencing: cluster.FencingNone, Zone: "db.test", Members: []cluster.MemberSpec{{Name: "x", Host: "db2"}}})
			cfg.Hosts = append(cfg.Hosts, host.Host{Name: "db2", Addresses: []string{"10.0.1.2"}})
		default:
			cfg = config(declared)
		}
		l.Must(t, witness.Configure{Config: cfg})
		if err := writeRecords(t, l, "k.db.test. 60 A 10.0.0.8"); err != nil {
			t.Errorf("%q: a program cannot write any more: %v", declared, err)
		}
		t.Logf("beside %q", declared)
		wantAll(t, zoneText(t, new(Builder), l.State(), "db.test"), "g.db.test.\t60\tIN\tA\t10.0.0.7", "k.db.test.\t60\tIN\tA\t10.0.0.8")
	}
}

// The witnesses make their catalog zone themselves. Nobody waits there for another view.
func TestNobodyWritesIntoTheCatalog(t *testing.T) {
	l := memlog.New()
	_, err := (&Writer{Node: l}).Write(t.Context(), dnsfailover.Update{Zone: "catalog.test.", BaseIndex: l.State().DNSIndex})
	if !errors.Is(err, dnsfailover.ErrRefused) {
		t.Error(err)
	}
}

// Who looks for a record in the configuration that a program has written shall be told.
func TestTraceTellsWhoWroteARecord(t *testing.T) {
	l := newFixture(t, config("mail A 10.0.0.1\nftp A 10.0.0.2")).Node
	must.NoError(t, writeRecords(t, l, "mail.db.test. 60 A 10.0.0.9", "_acme-challenge.db.test. 60 A 10.0.0.8",
		"mail.db.test. 60 A 10.0.0.1", "ftp.db.test. 60 A 10.0.0.2")) // declared ones stay
	v := must.Get(new(Builder).View(l.State()))(t)
	for name, want := range map[string]string{
		"mail.db.test": "a static record from the configuration, plus values added by a dynamic update", "ftp.db.test": "a static record from the configuration",
		"_acme-challenge.db.test": "added by a dynamic update",
	} {
		tr := must.Get(v.Trace(name, "A", 0, netip.Addr{}))(t)
		if got := RecordSource(l.State(), &tr.Steps[0]); !strings.HasPrefix(got, want) || name == "ftp.db.test" && got != want {
			t.Errorf("%s: %q, not %q", name, got, want)
		}
	}
}

// A program with thousands of hosts fills its own room, is warned of before, and takes none from another one.
func TestEachKeyHasItsOwnRoom(t *testing.T) {
	l := newFixture(t, config("")).Node
	write := func(key, name string, class uint16) error {
		rr := &dns.TXT{Hdr: dns.RR_Header{Name: name + ".db.test.", Rrtype: dns.TypeTXT, Class: class, Ttl: 60}, Txt: slices.Repeat([]string{strings.Repeat("x", 250)}, 40)}
		_, err := (&Writer{Node: l}).Write(t.Context(), dnsfailover.Update{Zone: "db.test.", BaseIndex: l.State().DNSIndex, KeyName: key, Records: []dns.RR{rr}})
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
		warned = warned || e.Kind == "records-quota"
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
	if text := l.State().DynamicRecordsText("db.test"); strings.Contains(text, "h0 ") || !strings.Contains(text, "h1 ") || !strings.Contains(text, "_acme-challenge ") {
		t.Error("the zone is not what both have written")
	}
}

func TestEachKeyHasItsOwnShareOfTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &Writer{}
		full := &zone.WriteRecords{DynamicRecords: zone.DynamicRecords{Records: strings.Repeat("x", zone.MaxDynamicRecordBytes)}}
		for range logBurstBytes / zone.MaxDynamicRecordBytes {
			must.NoError(t, w.admit("dhcp", full))
		}
		must.Equal(t, w.admit("dhcp", full) != nil, true)
		must.NoError(t, w.admit("acme", full))
		time.Sleep(time.Minute)
		must.NoError(t, w.admit("dhcp", full))
	})
}
