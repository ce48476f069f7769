package zone

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// WriteRecords is the command for a dynamic update (RFC 2136). It replaces all records that one
// TSIG key has written into a zone. These records are served alongside the configured ones.
type WriteRecords struct {
	DynamicRecords
	// Others holds the remaining records of the other TSIG keys whose records this update deletes
	// or takes over.
	Others []DynamicRecords `json:"others,omitempty"`
	// BaseIndex is the DNSIndex at which the prerequisites of the update were checked. The command
	// is rejected if DNSIndex has changed since then.
	BaseIndex uint64 `json:"base"`
	By        string `json:"by"`
	Summary   string `json:"what"` // Summary describes the change for the event log.
}

// CommandName returns the name of the command in the Raft log.
func (WriteRecords) CommandName() string { return "write-records" }

// Requester returns the author of the command and a description of the request.
func (c WriteRecords) Requester() (by string, what message.Message) {
	return c.By, message.New("command.write-records", "zone", c.Zone)
}

var _ entry.Attributable = WriteRecords{}

// DynamicRecords holds the records that clients with one TSIG key have written into one zone. A
// record set belongs to the key that last added to it.
type DynamicRecords struct {
	Zone    string `json:"zone"` // Zone is the zone name in the form of [CanonicalName].
	Key     string `json:"key,omitempty"`
	Records string `json:"records"` // Records is zone file text (RFC 1035).
}

// MaxDynamicRecordBytes is the quota for the records of one TSIG key in one zone, in bytes of text.
// The limit exists because each update writes all records of its key into the Raft log.
const MaxDynamicRecordBytes = 256 << 10

// QuotaWarning returns a warning if the records use at least three quarters of
// [MaxDynamicRecordBytes], and message.None otherwise.
func (w DynamicRecords) QuotaWarning() message.Message {
	if len(w.Records) < MaxDynamicRecordBytes*3/4 {
		return message.None
	}
	return message.New("dns.records-quota",
		"key", textutil.TruncateName(w.Key), "percent", 100*len(w.Records)/MaxDynamicRecordBytes, "zone", w.Zone)
}

// DynamicRecordsByKey returns the records that each TSIG key has written into a zone, sorted by key
// name. The caller must not modify the slice.
func (s *Zones) DynamicRecordsByKey(zone string) []DynamicRecords {
	all, _ := s.dynamicRecords.Get(textutil.FQDN(zone))
	return all
}

// DynamicRecordsText returns the records that all TSIG keys have written into a zone, as zone file
// text (RFC 1035). These records are served together with the configured ones, and the next dynamic
// update is applied to them.
func (s *Zones) DynamicRecordsText(zone string) string {
	var texts []string
	for _, w := range s.DynamicRecordsByKey(zone) {
		texts = append(texts, w.Records)
	}
	return strings.Join(texts, "$TTL 300\n") // Each text starts with the default TTL.
}

// setDynamicRecords replaces the records of one TSIG key in one zone, and returns the key's
// previous records. A key without records is removed.
func (s *Zones) setDynamicRecords(w DynamicRecords) (before DynamicRecords) {
	all := slices.Clone(s.DynamicRecordsByKey(w.Zone))
	at, found := slices.BinarySearchFunc(all, w.Key, func(o DynamicRecords, key string) int {
		return strings.Compare(o.Key, key)
	})
	if found {
		before = all[at]
		all = slices.Delete(all, at, at+1)
	}
	if w.Records != "" {
		all = slices.Insert(all, at, w)
	}
	if len(all) == 0 {
		s.dynamicRecords = s.dynamicRecords.Delete(w.Zone)
	} else {
		s.dynamicRecords = s.dynamicRecords.Set(w.Zone, all)
	}
	return before
}

// writeRecords applies a dynamic update. It rejects the update if the zone is not configured, if
// any DNS answer has changed since the prerequisites were checked, or if the key exceeds its quota.
// DNSIndex is the log index of the last change to a DNS answer. The events do not contain the
// records, so these are added to the state digest explicitly.
func (tx Tx) writeRecords(c WriteRecords) {
	switch {
	case !tx.State.Config.HasZone(c.Zone):
		tx.Err = entry.Errorf(entry.CodeNotFound, "zone %s is not configured", displayName(c.Zone))
		return
	case c.BaseIndex != tx.State.DNSIndex:
		tx.Err = entry.Errorf(entry.CodeConflict,
			"the dynamic DNS update was not applied. "+
				"The DNS data changed while the update was being processed. Send the update again")
		return
	case len(c.Records) > MaxDynamicRecordBytes:
		tx.Err = entry.Errorf(entry.CodeExhausted,
			"TSIG key %q has reached its quota in zone %s (%d bytes of records). Delete records, move permanent "+
				"records to the zone configuration, or use additional keys",
			textutil.OrUnnamedUser(textutil.TruncateName(c.Key)), displayName(c.Zone), MaxDynamicRecordBytes)
		return
	}
	for _, w := range c.Others {
		w.Zone = c.Zone
		tx.State.setDynamicRecords(w)
		tx.DigestExtra = append(tx.DigestExtra, w.Records...)
	}
	before := tx.State.setDynamicRecords(c.DynamicRecords)
	hadQuotaWarning := before.QuotaWarning() != message.None
	if !hadQuotaWarning && c.QuotaWarning() != message.None {
		tx.Emit(entry.Event{Kind: "records-quota", Severity: entry.SeverityWarn, Message: c.QuotaWarning()})
	}
	tx.State.DNSIndex = tx.Entry.Index
	tx.ID = tx.Entry.Index
	tx.DigestExtra = append(tx.DigestExtra, c.Records...)
	tx.Emit(entry.Event{
		Kind: "records",
		Message: message.New("dns.records-changed",
			"zone", c.Zone, "change", textutil.TruncateName(c.Summary), "by", textutil.TruncateName(c.By)),
	})
}

// dropOrphanedDynamicRecords deletes the dynamic records of zones that are no longer configured.
func (tx Tx) dropOrphanedDynamicRecords() {
	for zone := range tx.State.dynamicRecords.All() {
		if !tx.State.Config.HasZone(zone) {
			tx.State.dynamicRecords = tx.State.dynamicRecords.Delete(zone)
		}
	}
}
