// Package signoff records who has signed off the runbook of each business service, when, and with
// which content. The record is replicated. Package runbook derives the content, and compares it
// with the record.
package signoff

import (
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/message"
)

// These constants limit the content that is stored. A sign-off beyond these limits is still valid,
// because its revision shows whether the runbook has changed. Only the list of changes is lost.
const (
	// MaxContentBytes limits the content of one record.
	MaxContentBytes = 64 << 10
	// MaxTotalBytes limits the content of all records together.
	MaxTotalBytes = 8 << 20

	// encodingOverhead is the approximate size of the JSON syntax around a name or a value.
	encodingOverhead = 8
)

// Subject holds the settings of one service, cluster, host or other item that a runbook relies on.
// It contains configuration keys and values instead of sentences, so that rewording a runbook in a
// new release does not invalidate its sign-off.
type Subject struct {
	Name string `json:"name"` // Name has the form KIND:NAME.
	// Clusters lists the clusters that a user must be allowed to read in order to see the subject,
	// in addition to [Content.Clusters].
	Clusters []string          `json:"clusters,omitempty"`
	Settings map[string]string `json:"settings,omitempty"`
}

// Content is the part of a runbook that a sign-off covers.
type Content struct {
	// Clusters lists all clusters that the service depends on.
	Clusters []string  `json:"clusters,omitempty"`
	Subjects []Subject `json:"subjects,omitempty"`
}

// Size returns the approximate size of the encoded content in bytes.
func (c *Content) Size() int {
	size := sizeOf(c.Clusters...)
	for _, subject := range c.Subjects {
		size += sizeOf(subject.Name) + sizeOf(subject.Clusters...)
		for key, value := range subject.Settings {
			size += sizeOf(key, value)
		}
	}
	return size
}

func sizeOf(texts ...string) (size int) {
	for _, text := range texts {
		size += len(text) + encodingOverhead
	}
	return size
}

// Record is the latest sign-off of one runbook. A stored Record is never modified.
type Record struct {
	Service string `json:"service"`
	// Revision is a hash of the content.
	Revision string            `json:"revision"`
	Who      entry.Attribution `json:"who"`
	// SignedAt is in Unix milliseconds, on the clock of the Raft leader.
	SignedAt int64 `json:"signed"`
	// Content is empty if it would have exceeded a size limit.
	Content Content `json:"content,omitzero"`
}

// State holds the latest sign-off of each configured service. The zero value is empty, and a copy
// is independent of the original.
type State struct {
	records kv.Map[string, *Record]
}

// Latest returns the latest sign-off of a service, or nil.
func (s *State) Latest(service string) *Record {
	record, _ := s.records.Get(service)
	return record
}

// Save returns all records for a snapshot, sorted by service.
func (s *State) Save() []*Record { return textutil.CollectValues(s.records.All()) }

// Load fills an empty state from the result of [State.Save]. It returns an error if a record is
// nil.
func (s *State) Load(records []*Record) error {
	return entry.LoadMap(&s.records, "runbook sign-off", records, func(r *Record) string { return r.Service })
}

// Sign is the command that replaces the sign-off of a service.
type Sign struct {
	Service  string            `json:"service"`
	Revision string            `json:"revision"`
	Who      entry.Attribution `json:"who"`
	Content  Content           `json:"content,omitzero"`
}

// CommandName implements [entry.Command].
func (Sign) CommandName() string { return "runbook-sign-off" }

// Requester implements [entry.Attributable].
func (c Sign) Requester() (by string, what message.Message) {
	return c.Who.By, message.New("command.sign-off", "service", textutil.TruncateName(c.Service))
}

// Tx is the context in which one Raft log entry is applied to the sign-offs.
type Tx struct {
	*entry.Tx
	SignOffs *State
	// HasService reports whether a service is configured.
	HasService func(name string) bool
}

// Commands lists the handlers for the commands of this package.
var Commands = []entry.Handler[Tx]{entry.NewHandler(Tx.applySign)}

// applySign stores a sign-off. The command contains the content that its author saw, so a
// concurrent change of the configuration is reported as a change since the sign-off.
func (tx Tx) applySign(c Sign) {
	switch {
	case !tx.HasService(c.Service):
		tx.Err = entry.Errorf(entry.CodeNotFound, "service %q does not exist", textutil.TruncateName(c.Service))
		return
	case c.Who.By == "" || c.Who.Reason == "":
		tx.Err = entry.Errorf(entry.CodeInvalid, "a sign-off requires a name (--by) and a reason (--reason)")
		return
	}
	record := &Record{
		Service:  c.Service,
		Revision: textutil.TruncateName(c.Revision),
		Who:      c.Who.Truncated(),
		SignedAt: tx.State.Wall,
	}
	if tx.SignOffs.canStore(c.Service, &c.Content) {
		record.Content = c.Content
	}
	tx.SignOffs.records = tx.SignOffs.records.Set(c.Service, record)
	tx.ID = tx.Entry.Index
	tx.Emit(entry.Event{
		Kind: "runbook-signed-off",
		Message: message.New("runbook.signed-off",
			"by", record.Who.String(), "service", c.Service, "revision", record.Revision),
	})
}

// canStore reports whether new content for a service is within the size limits.
func (s *State) canStore(service string, content *Content) bool {
	total := content.Size()
	if total > MaxContentBytes {
		return false
	}
	for name, record := range s.records.All() {
		if name != service {
			total += record.Content.Size()
		}
	}
	return total <= MaxTotalBytes
}

// Configure drops the sign-offs of services that are no longer configured. A new service with the
// same name must not inherit a sign-off.
func (tx Tx) Configure() {
	for _, record := range tx.SignOffs.Save() {
		if !tx.HasService(record.Service) {
			tx.SignOffs.records = tx.SignOffs.records.Delete(record.Service)
		}
	}
}
