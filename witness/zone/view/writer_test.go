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

// writeRecords sends a dynamic update for db.test with the TSIG key "k".
func writeRecords(t *testing.T, l *memlog.Node, texts ...string) error {
	var records []dns.RR
	for _, text := range texts {
		records = append(records, must.Get(dns.NewRR(text))(t))
	}
	_, err := (&Writer{Node: l}).Write(t.Context(), dnsfailover.Update{
		Zone:      "db.test.",
		BaseIndex: l.State().DNSIndex,
		KeyName:   "k",
		Records:   records,
	})
	return err
}

// If a new configuration conflicts with a dynamic record, only that record is dropped. The others
// are still served, and updates still work.
func TestOnlyConflictingDynamicRecordsAreDropped(t *testing.T) {
	for _, configured := range []string{
		"h CNAME www", "h NS ns.other.test.", "@ A 10.0.0.9\nh DNAME other.test.", "a.b.h CNAME www", "pool h",
		"cluster h",
	} {
		l := newFixture(t, configWithRecords("")).Node
		must.NoError(t, writeRecords(t, l, "h.db.test. 60 TXT old", "x.h.db.test. 60 TXT old",
			"a.b.h.db.test. 60 TXT old", "g.db.test. 60 A 10.0.0.7"))
		cfg := configWithRecords("")
		switch configured {
		case "pool h":
			cfg.Pools = []pool.PoolSpec{
				{
					Name:    "h",
					Zone:    "db.test",
					Check:   pool.CheckSpec{Kind: pool.CheckNone},
					Targets: []pool.TargetSpec{{Name: "x", DNSRecords: map[string]string{"TXT": "new"}}},
				},
			}
		case "cluster h":
			cfg.Clusters = append(cfg.Clusters, cluster.ClusterSpec{
				Name:    "h",
				Kind:    patroni.Name,
				Fencing: cluster.FencingNone,
				Zone:    "db.test",
				Members: []cluster.MemberSpec{{Name: "x", Host: "db2"}},
			})
			cfg.Hosts = append(cfg.Hosts, host.Host{Name: "db2", Addresses: []string{"10.0.1.2"}})
		default:
			cfg = configWithRecords(configured)
		}
		l.Must(t, witness.Configure{Config: cfg})
		if err := writeRecords(t, l, "k.db.test. 60 A 10.0.0.8"); err != nil {
			t.Errorf("%q: a client can no longer write: %v", configured, err)
		}
		t.Logf("checking the zone with the configured record %q", configured)
		wantAll(t, zoneText(t, new(Builder), l.State(), "db.test"), "g.db.test.\t60\tIN\tA\t10.0.0.7",
			"k.db.test.\t60\tIN\tA\t10.0.0.8")
	}
}

// The witnesses generate the catalog zone, so an update to it is refused and not retried with a
// newer view.
func TestCatalogZoneRefusesUpdates(t *testing.T) {
	l := memlog.New()
	_, err := (&Writer{Node: l}).Write(t.Context(), dnsfailover.Update{
		Zone:      "catalog.test.",
		BaseIndex: l.State().DNSIndex,
	})
	if !errors.Is(err, dnsfailover.ErrRefused) {
		t.Error(err)
	}
}

// A trace shows that a record comes from a dynamic update, because the operator would not find it
// in the configuration.
func TestTraceShowsTheSourceOfADynamicRecord(t *testing.T) {
	l := newFixture(t, configWithRecords("mail A 10.0.0.1\nftp A 10.0.0.2")).Node
	must.NoError(t, writeRecords(t, l, "mail.db.test. 60 A 10.0.0.9", "_acme-challenge.db.test. 60 A 10.0.0.8",
		"mail.db.test. 60 A 10.0.0.1", "ftp.db.test. 60 A 10.0.0.2")) // The configured records stay.
	v := must.Get(new(Builder).View(l.State()))(t)
	for name, want := range map[string]string{
		"mail.db.test":            "a static record from the configuration, plus values added by a dynamic update",
		"ftp.db.test":             "a static record from the configuration",
		"_acme-challenge.db.test": "added by a dynamic update",
	} {
		tr := must.Get(v.Trace(name, "A", 0, netip.Addr{}))(t)
		if got := RecordSource(l.State(), &tr.Steps[0]); !strings.HasPrefix(got, want) ||
			name == "ftp.db.test" && got != want {
			t.Errorf("%s: %q, not %q", name, got, want)
		}
	}
}

// A TSIG key gets a warning before it exhausts its quota, and does not use the quota of another
// key.
func TestEachKeyHasItsOwnQuota(t *testing.T) {
	l := newFixture(t, configWithRecords("")).Node
	write := func(key, name string, class uint16) error {
		rr := &dns.TXT{
			Hdr: dns.RR_Header{Name: name + ".db.test.", Rrtype: dns.TypeTXT, Class: class, Ttl: 60},
			Txt: slices.Repeat([]string{strings.Repeat("x", 250)}, 40),
		}
		_, err := (&Writer{Node: l}).Write(t.Context(), dnsfailover.Update{
			Zone:      "db.test.",
			BaseIndex: l.State().DNSIndex,
			KeyName:   key,
			Records:   []dns.RR{rr},
		})
		return err
	}
	var full error
	for i := 0; full == nil && i < 100; i++ {
		full = write("dhcp", fmt.Sprint("h", i), dns.ClassINET)
	}
	if !errors.Is(full, dnsfailover.ErrRefused) || !strings.Contains(full.Error(), `key "dhcp"`) {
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
		t.Errorf("a write failed after another key had freed quota: %v", err)
	}
	text := l.State().DynamicRecordsText("db.test")
	hasBothKeysRecords := strings.Contains(text, "h1 ") && strings.Contains(text, "_acme-challenge ")
	if strings.Contains(text, "h0 ") || !hasBothKeysRecords {
		t.Error("the zone is not what both have written")
	}
}

func TestEachKeyHasItsOwnRateLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &Writer{}
		full := &zone.WriteRecords{
			DynamicRecords: zone.DynamicRecords{Records: strings.Repeat("x", zone.MaxDynamicRecordBytes)},
		}
		for range logBurstBytes / zone.MaxDynamicRecordBytes {
			must.NoError(t, w.checkRateLimit("dhcp", full))
		}
		must.Equal(t, w.checkRateLimit("dhcp", full) != nil, true)
		must.NoError(t, w.checkRateLimit("acme", full))
		time.Sleep(time.Minute)
		must.NoError(t, w.checkRateLimit("dhcp", full))
	})
}
