package view

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/time/rate"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/zone"
)

// Writer writes the records of dynamic updates into the log.
type Writer struct {
	Node witness.Node

	limiters sync.Map // *rate.Limiter by TSIG key; only configured keys get here
}

// Each update writes all records of its key into the Raft log, so a key's updates are limited by
// their size, in bytes.
const (
	logBytesPerSecond = 64 << 10
	logBurstBytes     = 16 << 20
)

// admit charges an update to its key. Its error makes the server answer SERVFAIL, so clients retry.
func (w *Writer) admit(key string, cmd *zone.WriteRecords) error {
	size := len(cmd.Records)
	for _, other := range cmd.Others {
		size += len(other.Records)
	}
	limiter, _ := w.limiters.LoadOrStore(key, rate.NewLimiter(logBytesPerSecond, logBurstBytes))
	if !limiter.(*rate.Limiter).AllowN(time.Now(), min(size, logBurstBytes)) {
		return fmt.Errorf("the update was not applied, because key %s changes its records too often; try again later", key)
	}
	return nil
}

// Write is dnsfailover.Updates.Write. A name that follows a cluster or a pool cannot be
// written to, and a declared record cannot be taken away.
func (w *Writer) Write(ctx context.Context, c dnsfailover.Change) (index uint64, err error) {
	s := w.Node.State()
	z := Declared(s.Config, c.Zone)
	switch {
	case s.DNSIndex != c.Base:
		return 0, dnsfailover.ErrMoved
	case z == nil:
		return 0, fmt.Errorf("%w: zone %s is not declared, it is made by the witnesses", dnsfailover.ErrRefused, c.Zone)
	}
	declared, written := apart(z, s.Written(c.Zone))
	written = unclaimed(s.Config, z, written)
	next, what, err := dnsfailover.Rewrite(c.Zone, declared, written, c.Records)
	if err != nil {
		return 0, err
	}
	cmd, changed := shares(s, z, c, next)
	if !changed {
		return s.DNSIndex, nil
	}
	if faults := claims(s.Config, z, dnsfailover.FormatRecords(c.Zone, next)); len(faults) > 0 {
		return 0, fmt.Errorf("%w: %s", dnsfailover.ErrRefused, strings.Join(faults, "; "))
	}
	if err := w.admit(c.By, &cmd); err != nil {
		return 0, err
	}
	cmd.Base, cmd.By, cmd.What = c.Base, "key "+c.By, what
	res, err := w.Node.Propose(ctx, cmd)
	switch {
	case entry.ErrorCode(err) == entry.CodeConflict:
		return 0, dnsfailover.ErrMoved
	case err != nil && !errors.Is(err, entry.ErrNoQuorum):
		return 0, fmt.Errorf("%w: %w", dnsfailover.ErrRefused, err)
	}
	return res.ID, err
}

type setName struct {
	name string
	typ  uint16
}

// shares divides the records after a change among the keys, and returns the parts that are new.
func shares(s *witness.State, z *zone.ZoneSpec, c dnsfailover.Change, next []dnsfailover.RRset) (cmd zone.WriteRecords, changed bool) {
	owners := map[setName]string{}
	for _, w := range s.WrittenByKey(c.Zone) {
		sets, _ := dnsfailover.ParseRecords(spec(z), w.Records)
		for _, rs := range sets {
			owners[setName{rs.Name, rs.Type}] = w.Key
		}
	}
	for _, rr := range c.Records {
		if h := rr.Header(); h.Class == dns.ClassINET {
			delete(owners, setName{dnsfailover.Canonical(h.Name), h.Rrtype})
		}
	}
	sets := map[string][]dnsfailover.RRset{}
	for _, rs := range next {
		key, known := owners[setName{rs.Name, rs.Type}]
		if !known {
			key = c.By
		}
		sets[key] = append(sets[key], rs)
	}
	part := func(key string) zone.Written {
		return zone.Written{Zone: zone.ZoneName(c.Zone), Key: key, Records: dnsfailover.FormatRecords(c.Zone, sets[key])}
	}
	cmd.Written = part(c.By)
	own := ""
	for _, w := range s.WrittenByKey(c.Zone) {
		if w.Key == c.By {
			own = w.Records
		} else if now := part(w.Key); now != w {
			cmd.Others = append(cmd.Others, now)
		}
	}
	return cmd, cmd.Records != own || len(cmd.Others) > 0
}

// apart returns the declared records of a zone, and the written ones that have room beside them.
func apart(z *zone.ZoneSpec, text string) (declared, written []dnsfailover.RRset) {
	declared, _ = dnsfailover.ParseRecords(spec(z), z.Records)
	written, _ = dnsfailover.ParseRecords(spec(z), text)
	return declared, dnsfailover.Beside(spec(z), declared, written)
}

// unclaimed returns the written records whose names have not become those of a cluster or a pool.
func unclaimed(cfg *witness.Config, z *zone.ZoneSpec, written []dnsfailover.RRset) []dnsfailover.RRset {
	zone := spec(z)
	zone.Records = written
	var clusters []dnsfailover.ClusterView
	near := byLabel(z, written)
	for i := range cfg.Clusters {
		if c := &cfg.Clusters[i]; len(near(c)) > 0 {
			clusters = append(clusters, dnsfailover.ClusterView{Name: c.Name, Zone: c.Zone})
		}
	}
	pools, _ := poolsIn(cfg, z)
	view, _ := dnsfailover.Build(1, []dnsfailover.ZoneSpec{zone}, clusters, pools...) // it leaves out the others, and says so
	left := map[setName]bool{}
	for _, rs := range view.Zones[0].Records {
		left[setName{rs.Name, rs.Type}] = !rs.Managed
	}
	return slices.DeleteFunc(written, func(rs dnsfailover.RRset) bool { return !left[setName{rs.Name, rs.Type}] })
}

// together is what a zone has of static records: declared ones, and then written ones.
func together(z *zone.ZoneSpec, written string) string {
	if written == "" {
		return z.Records
	}
	return z.Records + "\n$ORIGIN " + absolute(z.Name) + "\n$TTL " + fmt.Sprint(dnsfailover.DefaultStaticTTL) + "\n" + written
}

// claims says why written records cannot stand beside everything else.
func claims(cfg *witness.Config, z *zone.ZoneSpec, written string) []string {
	var out []string
	records, faults := dnsfailover.ParseRecords(spec(z), together(z, written))
	for _, f := range faults {
		out = append(out, f.Msg)
	}
	out = append(out, taken(cfg, z, records)...)
	zone := spec(z)
	zone.Records = records
	for _, f := range poolFaults(cfg, z, zone) {
		out = append(out, f.Msg)
	}
	return out
}
