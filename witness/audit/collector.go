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

// Collector is a system outside that is sent every event: syslog over TLS, RFC
// 5424 and 5425. The leader sends; the log has up to where, so another one goes
// on from there.
type Collector struct {
	Name       string `json:"name" yaml:"name"`
	Address    string `json:"address" yaml:"address"`                             // host:port, usually port 6514
	Format     string `json:"format,omitempty" yaml:"format,omitempty"`           // rfc5424 or cef; default rfc5424
	ServerName string `json:"server_name,omitempty" yaml:"server_name,omitempty"` // in its certificate; default the host of Address
	CA         string `json:"ca,omitempty" yaml:"ca,omitempty"`                   // PEM of who signs its certificate; default those of the system
}

const (
	maxCollectors = 8
	maxCA         = 64 << 10
)

// ValidateCollectors checks the declared collectors.
func ValidateCollectors(v *host.Validator, list []Collector) {
	if len(list) > maxCollectors {
		v.Add("collectors", "%d audit collectors are configured, but the limit is %d", len(list), maxCollectors)
	}
	seen := map[string]bool{}
	for i := range list {
		c, path := &list[i], fmt.Sprintf("collectors[%d]", i)
		v.CheckName(seen, path+".name", c.Name, "collector")
		if host, port, err := net.SplitHostPort(c.Address); err != nil || host == "" || port == "" {
			v.Add(path+".address", "%q must have the form host:port. Syslog over TLS usually uses port 6514", c.Address)
		}
		if c.Format != "" && c.Format != "rfc5424" && c.Format != "cef" {
			v.Add(path+".format", "the format must be `rfc5424` or `cef`, not %q", c.Format)
		}
		// What is in it, the leader sees: a parser may change between versions, and
		// every version has to take the same configurations.
		if c.CA != "" && (len(c.CA) > maxCA || !strings.Contains(c.CA, "-----BEGIN CERTIFICATE-----")) {
			v.Add(path+".ca", "`ca` must be a PEM certificate of at most %d bytes", maxCA)
		}
	}
}

// The stages of a collector that does not keep up.
const (
	ForwardOK      = 0
	ForwardStalled = 1 // it takes nothing; the events wait in the archives
	ForwardAtRisk  = 2 // the archives are about to cut off what it has not taken
	ForwardLost    = 3 // they have
)

type (
	// RecordForwardProgress says up to where a collector has taken the events, and how it does.
	RecordForwardProgress struct {
		Collector string `json:"collector"`
		Seq       uint64 `json:"seq"`
		Stage     int    `json:"stage,omitempty"`
		Reason    string `json:"text,omitempty"` // why the stage is not fine
	}
	// ForwardProgress is what the witnesses know of a collector.
	ForwardProgress = RecordForwardProgress
)

func (RecordForwardProgress) CommandName() string { return "forwarded" }

// CollectorProgress returns up to where a declared collector has taken the events, or nil.
func (s *Trail) CollectorProgress(collector string) *ForwardProgress {
	f, _ := s.forwards.Get(collector)
	return f
}

// AllCollectorProgress returns that of all collectors, by name.
func (s *Trail) AllCollectorProgress() []*ForwardProgress {
	return textutil.CollectValues(s.forwards.All())
}

// CollectorWarnings says of each that does not take the events how far it is, and why.
func (s *Trail) CollectorWarnings() (out []string) {
	for _, f := range s.forwards.All() {
		if f.Stage != ForwardOK {
			out = append(out, fmt.Sprintf("audit collector %s has received the events only up to number %d of %d. Cause: %s", f.Collector, f.Seq, s.LastEventSeq(), f.Reason))
		}
	}
	return out
}

// Configure follows a new configuration. A new collector is sent what happens from
// then on; exports have what was before.
func (tx Tx) Configure(collectors []Collector) {
	for name := range tx.State.forwards.All() {
		if !slices.ContainsFunc(collectors, func(c Collector) bool { return c.Name == name }) {
			tx.State.forwards = tx.State.forwards.Delete(name)
		}
	}
	for i := range collectors {
		if name := collectors[i].Name; tx.State.CollectorProgress(name) == nil {
			tx.State.forwards = tx.State.forwards.Set(name, &ForwardProgress{Collector: name, Seq: tx.State.LastEventSeq()})
		}
	}
}

func (tx Tx) forwarded(c RecordForwardProgress) {
	old := tx.State.CollectorProgress(c.Collector)
	switch {
	case old == nil:
		tx.Err = entry.Errorf(entry.CodeNotFound, "audit collector %q is not configured", textutil.TruncateName(c.Collector))
		return
	case c.Seq < old.Seq || c.Seq > tx.State.LastEventSeq():
		tx.Err = entry.Errorf(entry.CodeConflict, "a progress report for audit collector %s was rejected. "+
			"Its event number must be between %d (already delivered) and the latest event", c.Collector, old.Seq)
		return
	case c.Stage < ForwardOK || c.Stage > ForwardLost:
		tx.Err = entry.Errorf(entry.CodeInvalid, "a progress report for an audit collector has the unknown status %d", c.Stage)
		return
	}
	c.Reason = textutil.TruncateName(c.Reason)
	tx.State.forwards = tx.State.forwards.Set(c.Collector, &c)
	if c.Stage == old.Stage {
		return
	}
	ev := entry.Event{Kind: NoteForward, Severity: entry.SeverityAlert}
	switch c.Stage {
	case ForwardOK:
		ev.Severity, ev.Message = entry.SeverityInfo, message.New("audit.collector-recovered", "collector", c.Collector)
	case ForwardStalled:
		ev.Message = message.New("audit.collector-stalled",
			"collector", c.Collector, "seq", c.Seq, "error", c.Reason)
	case ForwardAtRisk:
		ev.Message = message.New("audit.collector-at-risk",
			"collector", c.Collector, "seq", c.Seq, "error", c.Reason)
	case ForwardLost:
		ev.Message = message.New("audit.collector-missed", "collector", c.Collector, "error", c.Reason)
	}
	tx.Emit(ev)
}
