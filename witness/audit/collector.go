package audit

import (
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// Collector configures an external system that receives every event as syslog over TLS (RFC 5424
// and RFC 5425). The Raft leader sends the events and records its progress in the Raft log, so that
// the next leader can continue from there.
type Collector struct {
	Name    string `json:"name" yaml:"name"`
	Address string `json:"address" yaml:"address"` // Address is host:port. The usual port is 6514.
	// Format is rfc5424 (the default) or cef.
	Format string `json:"format,omitempty" yaml:"format,omitempty"`
	// ServerName is the name in the collector's certificate. The default is the host of Address.
	ServerName string `json:"server_name,omitempty" yaml:"server_name,omitempty"`
	// CA is the PEM certificate of the CA that signs the collector's certificate. By default, the
	// system's CAs are trusted.
	CA string `json:"ca,omitempty" yaml:"ca,omitempty"`
}

const (
	maxCollectors = 8
	maxCABytes    = 64 << 10
)

// ValidateCollectors checks the configured collectors, and adds each error to v.
func ValidateCollectors(v *host.Validator, list []Collector) {
	if len(list) > maxCollectors {
		v.Add("collectors", "%d audit collectors are configured, but the limit is %d", len(list), maxCollectors)
	}
	seen := map[string]bool{}
	for i := range list {
		collector, path := &list[i], fmt.Sprintf("collectors[%d]", i)
		v.CheckName(seen, path+".name", collector.Name, "collector")
		if host, port, err := net.SplitHostPort(collector.Address); err != nil || host == "" || port == "" {
			v.Add(path+".address", "%q must have the form host:port. Syslog over TLS usually uses port 6514",
				collector.Address)
		}
		if collector.Format != "" && collector.Format != "rfc5424" && collector.Format != "cef" {
			v.Add(path+".format", "the format must be `rfc5424` or `cef`, not %q", collector.Format)
		}
		// Only the leader parses the certificate, when it connects. A parser may change between
		// versions, and all versions must accept the same configurations.
		isPEM := strings.Contains(collector.CA, "-----BEGIN CERTIFICATE-----")
		if collector.CA != "" && (len(collector.CA) > maxCABytes || !isPEM) {
			v.Add(path+".ca", "`ca` must be a PEM certificate of at most %d bytes", maxCABytes)
		}
	}
}

// These are the stages of forwarding to a collector, in order of increasing severity.
const (
	ForwardOK      = 0
	ForwardStalled = 1 // The collector accepts nothing, and the events wait in the archives.
	ForwardAtRisk  = 2 // The archives will soon delete events that the collector has not received.
	ForwardLost    = 3 // The archives have deleted events that the collector has not received.
)

type (
	// RecordForwardProgress is the command that records the newest event (Seq) that a collector has
	// received, and the state of the forwarding.
	RecordForwardProgress struct {
		Collector string `json:"collector"`
		Seq       uint64 `json:"seq"`
		// Stage is one of the Forward constants, such as [ForwardStalled].
		Stage  int    `json:"stage,omitempty"`
		Reason string `json:"text,omitempty"` // Reason explains a stage other than [ForwardOK].
	}
	// ForwardProgress is the stored progress of a collector, which is the last accepted command.
	ForwardProgress = RecordForwardProgress
)

// CommandName returns the name of the command in the Raft log.
func (RecordForwardProgress) CommandName() string { return "forwarded" }

// CollectorProgress returns the progress of a collector, or nil if the collector is not configured.
func (s *Trail) CollectorProgress(collector string) *ForwardProgress {
	f, _ := s.collectorProgress.Get(collector)
	return f
}

// AllCollectorProgress returns the progress of all collectors, sorted by name.
func (s *Trail) AllCollectorProgress() []*ForwardProgress {
	return textutil.CollectValues(s.collectorProgress.All())
}

// CollectorWarnings returns one warning, with the cause, for each collector whose
// stage is not [ForwardOK].
func (s *Trail) CollectorWarnings() (out []string) {
	for _, progress := range s.collectorProgress.All() {
		if progress.Stage == ForwardLost {
			out = append(out, fmt.Sprintf("audit collector %s has missed some events. Cause: %s",
				progress.Collector, progress.Reason))
		} else if progress.Stage != ForwardOK {
			out = append(out, fmt.Sprintf("audit collector %s is behind. "+
				"It has received the events up to number %d, but the newest event is number %d. "+
				"Cause: %s", progress.Collector, progress.Seq, s.LastEventSeq(), progress.Reason))
		}
	}
	return out
}

// Configure adds and removes progress records to match a new list of collectors. A new collector
// receives only future events. Earlier events are available through an export.
func (tx Tx) Configure(collectors []Collector) {
	for name := range tx.State.collectorProgress.All() {
		if !slices.ContainsFunc(collectors, func(c Collector) bool { return c.Name == name }) {
			tx.State.collectorProgress = tx.State.collectorProgress.Delete(name)
		}
	}
	for i := range collectors {
		if name := collectors[i].Name; tx.State.CollectorProgress(name) == nil {
			tx.State.collectorProgress = tx.State.collectorProgress.Set(name, &ForwardProgress{
				Collector: name,
				Seq:       tx.State.LastEventSeq(),
			})
		}
	}
}

// applyForwardProgress stores the progress of a collector, and emits an event if its stage has
// changed. It rejects progress that goes backward or beyond the newest event.
func (tx Tx) applyForwardProgress(progress RecordForwardProgress) {
	old := tx.State.CollectorProgress(progress.Collector)
	switch {
	case old == nil:
		tx.Err = entry.Errorf(entry.CodeNotFound, "audit collector %q is no longer configured",
			textutil.TruncateName(progress.Collector))
		return
	case progress.Seq < old.Seq:
		tx.Err = entry.Errorf(entry.CodeConflict,
			"newer progress is already saved for audit collector %s (event %d instead of %d). No action is needed",
			progress.Collector, old.Seq, progress.Seq)
		return
	case progress.Seq > tx.State.LastEventSeq():
		tx.Err = entry.Errorf(entry.CodeConflict,
			"event %d cannot have reached audit collector %s, because the audit log ends at event %d",
			progress.Seq, progress.Collector, tx.State.LastEventSeq())
		return
	case progress.Stage < ForwardOK || progress.Stage > ForwardLost:
		tx.Err = entry.Errorf(entry.CodeInvalid, "internal error: unknown delivery status %d for an audit "+
			"collector. Report this as a bug",
			progress.Stage)
		return
	}
	progress.Reason = textutil.TruncateName(progress.Reason)
	tx.State.collectorProgress = tx.State.collectorProgress.Set(progress.Collector, &progress)
	if progress.Stage == old.Stage {
		return
	}
	ev := entry.Event{Kind: NoteForward, Severity: entry.SeverityAlert}
	switch progress.Stage {
	case ForwardOK:
		ev.Severity = entry.SeverityInfo
		ev.Message = message.New("audit.collector-recovered", "collector", progress.Collector)
	case ForwardStalled:
		ev.Message = message.New("audit.collector-stalled",
			"collector", progress.Collector, "seq", progress.Seq, "error", progress.Reason)
	case ForwardAtRisk:
		ev.Message = message.New("audit.collector-at-risk",
			"collector", progress.Collector, "seq", progress.Seq, "error", progress.Reason)
	case ForwardLost:
		ev.Message = message.New("audit.collector-missed", "collector", progress.Collector, "error", progress.Reason)
	}
	tx.Emit(ev)
}
