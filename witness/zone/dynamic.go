package zone

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// WriteRecords replaces what a program has written into a zone by RFC 2136, beside the
// declared records. Base is the DNSIndex at which the update's conditions were met.
type WriteRecords struct {
	DynamicRecords
	Others    []DynamicRecords `json:"others,omitempty"` // what is left to other keys of the zone whose records it takes away or over
	BaseIndex uint64           `json:"base"`
	By        string           `json:"by"`
	Summary   string           `json:"what"` // what changed, for the record
}

func (WriteRecords) CommandName() string { return "write-records" }
func (c WriteRecords) Requester() (by string, what message.Message) {
	return c.By, message.New("command.write-records", "zone", c.Zone)
}

var _ entry.Attributable = WriteRecords{}

// DynamicRecords is what the programs with one TSIG key have written into one zone. A set of records counts for the key that added to it last.
type DynamicRecords struct {
	Zone    string `json:"zone"` // as CanonicalName has it
	Key     string `json:"key,omitempty"`
	Records string `json:"records"` // RFC 1035 text
}

// MaxDynamicRecordBytes bounds the records of one key in one zone, in bytes of text: each of its
// updates writes all of them into the log.
const MaxDynamicRecordBytes = 256 << 10

// QuotaWarning says that three quarters of the room are used; "" before.
func (w DynamicRecords) QuotaWarning() message.Message {
	if len(w.Records) < MaxDynamicRecordBytes*3/4 {
		return message.None
	}
	return message.New("dns.records-quota",
		"key", textutil.TruncateName(w.Key), "percent", 100*len(w.Records)/MaxDynamicRecordBytes, "zone", w.Zone)
}

// DynamicRecordsByKey returns what each key has written into a zone, in the order of the keys. It must not be changed.
func (s *Zones) DynamicRecordsByKey(zone string) []DynamicRecords {
	all, _ := s.written.Get(textutil.FQDN(zone))
	return all
}

// DynamicRecordsText returns the records that all programs have written into a zone, as RFC 1035 text.
func (s *Zones) DynamicRecordsText(zone string) string {
	var texts []string
	for _, w := range s.DynamicRecordsByKey(zone) {
		texts = append(texts, w.Records)
	}
	return strings.Join(texts, "$TTL 300\n") // each text begins with the default
}

// setWritten returns what the key had before.
func (s *Zones) setWritten(w DynamicRecords) (before DynamicRecords) {
	all := slices.Clone(s.DynamicRecordsByKey(w.Zone))
	at, found := slices.BinarySearchFunc(all, w.Key, func(o DynamicRecords, key string) int { return strings.Compare(o.Key, key) })
	if found {
		before = all[at]
		all = slices.Delete(all, at, at+1)
	}
	if w.Records != "" {
		all = slices.Insert(all, at, w)
	}
	if len(all) == 0 {
		s.written = s.written.Delete(w.Zone)
	} else {
		s.written = s.written.Set(w.Zone, all)
	}
	return before
}

func (tx Tx) writeRecords(c WriteRecords) {
	switch {
	case !tx.State.Config.HasZone(c.Zone):
		tx.Err = entry.Errorf(entry.CodeNotFound, "zone %s is not configured", c.Zone)
		return
	case c.BaseIndex != tx.State.DNSIndex:
		tx.Err = entry.Errorf(entry.CodeConflict, "the dynamic DNS update was not applied. The records changed after its prerequisites were checked")
		return
	case len(c.Records) > MaxDynamicRecordBytes:
		tx.Err = entry.Errorf(entry.CodeExhausted, "TSIG key %s has reached its quota in zone %s (%d bytes of records). "+
			"Delete records, move permanent records to the zone configuration, or use additional keys", textutil.OrUnnamedUser(textutil.TruncateName(c.Key)), c.Zone, MaxDynamicRecordBytes)
		return
	}
	for _, w := range c.Others {
		w.Zone = c.Zone
		tx.State.setWritten(w)
		tx.DigestExtra = append(tx.DigestExtra, w.Records...)
	}
	if before := tx.State.setWritten(c.DynamicRecords); before.QuotaWarning() == message.None && c.QuotaWarning() != message.None {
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

// dropWritten forgets what was written into zones that are declared no more.
func (tx Tx) dropWritten() {
	for zone := range tx.State.written.All() {
		if !tx.State.Config.HasZone(zone) {
			tx.State.written = tx.State.written.Delete(zone)
		}
	}
}
