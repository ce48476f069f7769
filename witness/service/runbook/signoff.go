package runbook

import (
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/service"
	"github.com/quorate/quorate/witness/service/signoff"
)

// SignOff compares a runbook with its latest sign-off.
type SignOff struct {
	Status   string `json:"status" enum:"unsigned,current,changed" doc:"whether the runbook is signed off; 'changed' means that the runbook has changed since its latest sign-off"`
	Revision string `json:"revision" doc:"the ID of the current version of the runbook. To sign off the runbook, send this ID with the request"`

	SignedRevision string    `json:"signed_revision,omitempty"`
	SignedBy       string    `json:"signed_by,omitempty"`
	SignedAt       time.Time `json:"signed_at,omitzero"`
	Reason         string    `json:"reason,omitempty"`
	Ticket         string    `json:"ticket,omitempty"`

	Changes []Change `json:"changes,omitempty" doc:"what has changed since the sign-off"`
	// ChangesOmitted is set only with the status Changed.
	ChangesOmitted string `json:"changes_omitted,omitempty" enum:"restricted,not-stored" doc:"why the list of changes since the sign-off is incomplete. 'restricted' means that you lack permission to view some changes. 'not-stored' means that the signed runbook was too large to store for comparison"`
}

// These are the values of [SignOff.Status].
const (
	Unsigned = "unsigned"
	Current  = "current"
	Changed  = "changed"
)

// These are the values of [SignOff.ChangesOmitted].
const (
	OmittedRestricted = "restricted"
	OmittedNotStored  = "not-stored"
)

// Change is one difference between the signed content and the current content.
type Change struct {
	Subject string `json:"subject" doc:"the object that was added, removed or changed, as KIND:NAME. It is a service, third party, cluster, host, device or plan"`
	Kind    string `json:"kind" enum:"added,removed,changed" doc:"what happened to the subject"`
	Setting string `json:"setting,omitempty" doc:"the configuration key whose value has changed. Present only if the 'kind' field has the value 'changed'"`
	Before  string `json:"before,omitempty" doc:"the value at the time of the sign-off; absent if the key was not set"`
	After   string `json:"after,omitempty" doc:"the current value; absent if the key is no longer set"`
}

// StatusOf returns only the [SignOff.Status] of a configured service. It costs nothing for a
// runbook that was never signed off.
func StatusOf(s *witness.State, spec *service.Spec) string {
	record := s.SignOffs.Latest(spec.Name)
	switch {
	case record == nil:
		return Unsigned
	case record.Revision == RevisionOf(ContentOf(s, spec)):
		return Current
	}
	return Changed
}

// CompareWithSignOff returns the sign-off of a configured service, with the changes that a user may
// see. See [Input.CanRead] for canRead.
func CompareWithSignOff(s *witness.State, spec *service.Spec, canRead func(cluster, host string) bool) SignOff {
	content := ContentOf(s, spec)
	out := SignOff{Status: StatusOf(s, spec), Revision: RevisionOf(content)}
	record := s.SignOffs.Latest(spec.Name)
	if record == nil {
		return out
	}
	out.SignedRevision = record.Revision
	out.SignedBy = record.Who.String()
	out.SignedAt = time.UnixMilli(record.SignedAt).UTC()
	out.Reason = record.Who.Reason
	out.Ticket = record.Who.Ticket
	// The signed content can name clusters that the service no longer depends on.
	canReadSigned := len(record.Content.Clusters) > 0 && canReadAll(canRead, record.Content.Clusters)
	switch {
	case out.Status == Current:
	case len(record.Content.Subjects) == 0:
		out.ChangesOmitted = OmittedNotStored
	case canReadSigned || canRead("", ""):
		out.addChanges(record.Content, content, canRead)
	default:
		out.ChangesOmitted = OmittedRestricted
	}
	return out
}

// addChanges lists the differences between two contents, sorted by subject and setting.
func (s *SignOff) addChanges(signed, current signoff.Content, canRead func(cluster, host string) bool) {
	before, after := indexSubjects(signed), indexSubjects(current)
	for _, name := range unionOfKeys(before, after) {
		changes := compareSubject(name, before[name], after[name])
		if canReadAll(canRead, slices.Concat(before[name].Clusters, after[name].Clusters)) {
			s.Changes = append(s.Changes, changes...)
		} else if len(changes) > 0 {
			s.ChangesOmitted = OmittedRestricted
		}
	}
}

// compareSubject returns the changes of one subject. The zero Subject stands for a missing one.
func compareSubject(name string, before, after signoff.Subject) (changes []Change) {
	switch {
	case before.Name == "":
		return []Change{{Subject: name, Kind: "added"}}
	case after.Name == "":
		return []Change{{Subject: name, Kind: "removed"}}
	}
	for _, key := range unionOfKeys(before.Settings, after.Settings) {
		if from, to := before.Settings[key], after.Settings[key]; from != to {
			changes = append(changes, Change{Subject: name, Kind: "changed", Setting: key, Before: from, After: to})
		}
	}
	return changes
}

func indexSubjects(content signoff.Content) map[string]signoff.Subject {
	index := map[string]signoff.Subject{}
	for _, subject := range content.Subjects {
		index[subject.Name] = subject
	}
	return index
}

// unionOfKeys returns the distinct keys of two maps, sorted.
func unionOfKeys[V any](a, b map[string]V) []string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(keys)
	return slices.Compact(keys)
}

// addSignOffStatus tells the reader whether the runbook is signed off.
func (b *builder) addSignOffStatus() {
	switch s := &b.doc.SignOff; s.Status {
	case Unsigned:
		b.addWarning("This runbook has never been signed off.")
	case Current:
		b.addText("This revision was signed off by %s on %s.", s.SignedBy, formatTime(s.SignedAt))
	default:
		b.addWarning("This runbook has changed since %s signed it off on %s. See the section Sign-off.",
			s.SignedBy, formatTime(s.SignedAt))
	}
}

// addSignOff adds the latest sign-off, the changes since then, and the command for a new sign-off.
func (b *builder) addSignOff() {
	s := &b.doc.SignOff
	b.addSection("Sign-off")
	if s.Status != Unsigned {
		b.addTable("Signed revision", "Signed by", "Signed on", "Reason", "Ticket").
			addRow(s.SignedRevision, s.SignedBy, formatTime(s.SignedAt), s.Reason, s.Ticket)
	}
	if s.Status == Current {
		b.addText("The sign-off is still valid. None of the signed settings has changed.")
		return
	}
	if len(s.Changes) > 0 {
		b.addText("These settings have changed since the sign-off:")
		table := b.addTable("Subject", "Setting", "Signed off", "Now")
		for _, c := range s.Changes {
			if c.Setting == "" {
				table.addRow(c.Subject, "all", "", c.Kind)
				continue
			}
			table.addRow(c.Subject, c.Setting,
				textutil.OrDefault(c.Before, "not set"), textutil.OrDefault(c.After, "not set"))
		}
	}
	switch s.ChangesOmitted {
	case OmittedRestricted:
		b.addWarning("Some changes are not listed, because your role does not allow you to view them.")
	case OmittedNotStored:
		b.addWarning("The changes since the sign-off cannot be listed. The signed runbook was too large to store " +
			"for comparison. " +
			"Compare this document with your copy of the signed revision.")
	}
	b.addStep("Review this document. Then sign it off, which requires the approver or admin role.", Command{
		Line: witnessctl("service sign-off", []string{b.Service.Name, s.Revision}, "--reason", "reviewed the runbook"),
	})
}
