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

// Writer writes the records of dynamic updates (RFC 2136) into the Raft log.
type Writer struct {
	Node witness.Node

	// limiters maps a TSIG key name to its *rate.Limiter. It cannot grow without limit, because
	// only configured keys reach the Writer.
	limiters sync.Map
}

// Each update writes all records of its key into the Raft log, so a key's updates are limited by
// their size, in bytes.
const (
	logBytesPerSecond = 64 << 10
	logBurstBytes     = 16 << 20
)

// checkRateLimit counts an update against the rate limit of its TSIG key. Its error makes the
// server answer SERVFAIL, so clients retry.
func (w *Writer) checkRateLimit(key string, cmd *zone.WriteRecords) error {
	size := len(cmd.Records)
	for _, other := range cmd.Others {
		size += len(other.Records)
	}
	limiter, _ := w.limiters.LoadOrStore(key, rate.NewLimiter(logBytesPerSecond, logBurstBytes))
	if !limiter.(*rate.Limiter).AllowN(time.Now(), min(size, logBurstBytes)) {
		return fmt.Errorf("the update was not applied because TSIG key %s exceeded its rate limit. Try again later",
			key)
	}
	return nil
}

// Write applies a dynamic update and returns the DNS index from which it is visible. It implements
// dnsfailover.UpdateConfig.Write. An update can neither write to a name of a cluster or a pool, nor
// delete a configured record.
//
// The error is dnsfailover.ErrZoneChanged if DNS answers have changed since the prerequisites were
// checked, and wraps dnsfailover.ErrRefused if the update is not allowed.
func (w *Writer) Write(ctx context.Context, update dnsfailover.Update) (index uint64, err error) {
	s := w.Node.State()
	z := FindZone(s.Config, update.Zone)
	switch {
	case s.DNSIndex != update.BaseIndex:
		return 0, dnsfailover.ErrZoneChanged
	case z == nil:
		return 0, fmt.Errorf("%w: zone %s is generated automatically by the witnesses, and does not accept "+
			"dynamic DNS updates",
			dnsfailover.ErrRefused, strings.TrimSuffix(update.Zone, "."))
	}
	configured, dynamic := parseCompatibleRecords(z, s.DynamicRecordsText(update.Zone))
	dynamic = dropReservedNames(s.Config, z, dynamic)
	next, summary, err := dnsfailover.ApplyUpdate(update.Zone, configured, dynamic, update.Records)
	if err != nil {
		return 0, err
	}
	cmd, changed := splitRecordsByKey(s, z, update, next)
	if !changed {
		return s.DNSIndex, nil
	}
	if errs := findConflicts(s.Config, z, dnsfailover.FormatRecords(update.Zone, next)); len(errs) > 0 {
		return 0, fmt.Errorf("%w: %s", dnsfailover.ErrRefused, strings.Join(errs, "; "))
	}
	if err := w.checkRateLimit(update.KeyName, &cmd); err != nil {
		return 0, err
	}
	cmd.BaseIndex = update.BaseIndex
	cmd.By = "key " + update.KeyName
	cmd.Summary = summary
	res, err := w.Node.Propose(ctx, cmd)
	switch {
	case entry.ErrorCode(err) == entry.CodeConflict:
		return 0, dnsfailover.ErrZoneChanged
	case err != nil && !errors.Is(err, entry.ErrNoQuorum):
		return 0, fmt.Errorf("%w: %w", dnsfailover.ErrRefused, err)
	}
	return res.ID, err
}

// recordSetID identifies a record set within a zone.
type recordSetID struct {
	name string
	typ  uint16
}

// splitRecordsByKey assigns next, the dynamic records after an update, to their TSIG keys. A record
// set belongs to the key that last added to it. The returned command has all records of the
// updating key, and those of each other key whose records have changed. changed is false if the
// update has no effect.
func splitRecordsByKey(
	s *witness.State, z *zone.ZoneSpec, update dnsfailover.Update, next []dnsfailover.RRset,
) (cmd zone.WriteRecords, changed bool) {
	owners := map[recordSetID]string{}
	for _, w := range s.DynamicRecordsByKey(update.Zone) {
		sets, _ := dnsfailover.ParseRecords(convertZoneSpec(z), w.Records)
		for _, rs := range sets {
			owners[recordSetID{rs.Name, rs.Type}] = w.Key
		}
	}
	for _, rr := range update.Records {
		// In RFC 2136, the class IN marks a record to add.
		if h := rr.Header(); h.Class == dns.ClassINET {
			delete(owners, recordSetID{dnsfailover.CanonicalName(h.Name), h.Rrtype})
		}
	}
	sets := map[string][]dnsfailover.RRset{}
	for _, rs := range next {
		key, known := owners[recordSetID{rs.Name, rs.Type}]
		if !known {
			key = update.KeyName
		}
		sets[key] = append(sets[key], rs)
	}
	recordsOf := func(key string) zone.DynamicRecords {
		return zone.DynamicRecords{
			Zone:    zone.CanonicalName(update.Zone),
			Key:     key,
			Records: dnsfailover.FormatRecords(update.Zone, sets[key]),
		}
	}
	cmd.DynamicRecords = recordsOf(update.KeyName)
	ownBefore := ""
	for _, w := range s.DynamicRecordsByKey(update.Zone) {
		if w.Key == update.KeyName {
			ownBefore = w.Records
		} else if after := recordsOf(w.Key); after != w {
			cmd.Others = append(cmd.Others, after)
		}
	}
	return cmd, cmd.Records != ownBefore || len(cmd.Others) > 0
}

// parseCompatibleRecords returns the configured records of a zone, and those dynamic records in
// text that do not conflict with them.
func parseCompatibleRecords(z *zone.ZoneSpec, text string) (configured, dynamic []dnsfailover.RRset) {
	configured, _ = dnsfailover.ParseRecords(convertZoneSpec(z), z.Records)
	dynamic, _ = dnsfailover.ParseRecords(convertZoneSpec(z), text)
	return configured, dnsfailover.CompatibleRecords(convertZoneSpec(z), configured, dynamic)
}

// dropReservedNames removes the dynamic records whose names now belong to a cluster or a pool, and
// returns the rest.
func dropReservedNames(cfg *witness.Config, z *zone.ZoneSpec, dynamic []dnsfailover.RRset) []dnsfailover.RRset {
	zone := convertZoneSpec(z)
	zone.Records = dynamic
	var clusters []dnsfailover.ClusterView
	candidatesFor := newConflictFinder(z, dynamic)
	for i := range cfg.Clusters {
		if c := &cfg.Clusters[i]; len(candidatesFor(c)) > 0 {
			clusters = append(clusters, dnsfailover.ClusterView{Name: c.Name, Zone: c.Zone})
		}
	}
	pools, _ := poolsInZone(cfg, z)
	// Build omits the conflicting records, so its error about them is expected.
	view, _ := dnsfailover.Build(1, []dnsfailover.ZoneSpec{zone}, clusters, pools...)
	isKept := map[recordSetID]bool{}
	for _, rs := range view.Zones[0].Records {
		// A managed record set is one that the witnesses generate for a cluster or a pool.
		isKept[recordSetID{rs.Name, rs.Type}] = !rs.Managed
	}
	return slices.DeleteFunc(dynamic, func(rs dnsfailover.RRset) bool { return !isKept[recordSetID{rs.Name, rs.Type}] })
}

// joinRecordTexts returns one zone file with the configured records of a zone, followed by the
// dynamic records. It resets the origin and the default TTL between the two.
func joinRecordTexts(z *zone.ZoneSpec, dynamic string) string {
	if dynamic == "" {
		return z.Records
	}
	return z.Records + "\n$ORIGIN " + absoluteName(z.Name) + "\n$TTL " + fmt.Sprint(dnsfailover.DefaultStaticTTL) +
		"\n" + dynamic
}

// findConflicts returns a message for each conflict between the dynamic records and the configured
// records, clusters or pools of a zone.
func findConflicts(cfg *witness.Config, z *zone.ZoneSpec, dynamic string) []string {
	var out []string
	records, errs := dnsfailover.ParseRecords(convertZoneSpec(z), joinRecordTexts(z, dynamic))
	for _, f := range errs {
		out = append(out, f.Msg)
	}
	out = append(out, findClusterConflicts(cfg, z, records)...)
	zone := convertZoneSpec(z)
	zone.Records = records
	for _, f := range validateZonePools(cfg, z, zone) {
		out = append(out, f.Msg)
	}
	return out
}
