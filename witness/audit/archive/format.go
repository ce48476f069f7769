package archive

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness/entry"
)

// These are the formats in which events are sent to other systems.
const (
	FormatSyslog = "rfc5424" // FormatSyslog is text with RFC 5424 structured data.
	FormatCEF    = "cef"     // FormatCEF is the ArcSight Common Event Format, revision 25.
)

// Source identifies the sender in syslog and CEF messages.
type Source struct {
	Host      string // Host is the name of the sending witness.
	ClusterID string // ClusterID is the ID of the witness cluster.
	Version   string // Version is the version of this program.
}

// syslogFacility is the facility "log audit" (RFC 5424, table 1).
const syslogFacility = 13

// severities maps an event's severity to those of syslog (RFC 5424, table 2) and of CEF (0 to 10).
var severities = map[string]struct{ syslog, cef int }{
	entry.SeverityInfo:  {6, 3},
	entry.SeverityWarn:  {4, 6},
	entry.SeverityAlert: {1, 9},
}

// FormatSyslog returns an event as an RFC 5424 message, without transport framing. If format is
// [FormatCEF], the message body is a CEF record. Otherwise the event's fields are structured data.
func (s Source) FormatSyslog(ev *entry.Event, format string) string {
	priority := syslogFacility*8 + severities[ev.Severity].syslog
	timestamp := time.UnixMilli(ev.Wall).UTC().Format("2006-01-02T15:04:05.000Z07:00")
	hostname := escape.SyslogHeader(s.Host, 255)
	messageID := escape.SyslogHeader(ev.Kind, 32)
	head := fmt.Sprintf("<%d>1 %s %s quorate - %s ", priority, timestamp, hostname, messageID)
	if format == FormatCEF {
		return head + "- " + s.FormatCEF(ev)
	}
	// RFC 5612 reserves the enterprise number 32473 for documentation. The project has no number of
	// its own.
	var b strings.Builder
	fmt.Fprintf(&b, `%s[quorate@32473 seq="%d" index="%d" witnesses="%s" hash="%s"`,
		head, ev.Seq, ev.Index, s.ClusterID, ev.Hash)
	for _, f := range eventFields(ev) {
		if f.value != "" {
			fmt.Fprintf(&b, ` %s="%s"`, f.name, escape.SyslogParam(f.value))
		}
	}
	b.WriteString("] " + escape.Line(ev.Text()))
	return b.String()
}

// eventField is an optional field of an event, with its syslog parameter name and its CEF key.
type eventField struct{ name, cef, value string }

// eventFields returns the optional fields of ev. The value of a field that is not set is "".
func eventFields(ev *entry.Event) []eventField {
	return []eventField{
		{"by", "suser", ev.By},
		{"host", "dhost", ev.Host},
		{"cluster", "cs1", ev.Cluster},
		{"rule", "cs2", ev.Rule},
		{"epoch", "cn1", formatNonZero(ev.Epoch)},
		{"request", "cn2", formatNonZero(ev.Request)},
		{"action", "cs4", ev.Action},
	}
}

// cefLabels has the labels that CEF requires for its custom fields.
var cefLabels = map[string]string{"cs1": "cluster", "cs2": "rule", "cn1": "epoch", "cn2": "request", "cs4": "action"}

// FormatCEF returns an event in the Common Event Format.
func (s Source) FormatCEF(ev *entry.Event) string {
	var b strings.Builder
	version := escape.CEFHeader(s.Version)
	eventClass := escape.CEFHeader(ev.Kind)
	name := escape.CEFHeader(strings.ReplaceAll(ev.Kind, "-", " "))
	severity := severities[ev.Severity].cef
	fmt.Fprintf(&b, "CEF:0|Quorate|witness|%s|%s|%s|%d|rt=%d externalId=%d dvchost=%s",
		version, eventClass, name, severity, ev.Wall, ev.Seq, escape.CEFValue(s.Host))
	for _, f := range eventFields(ev) {
		if f.value == "" {
			continue
		}
		fmt.Fprintf(&b, " %s=%s", f.cef, escape.CEFValue(f.value))
		if label := cefLabels[f.cef]; label != "" {
			fmt.Fprintf(&b, " %sLabel=%s", f.cef, label)
		}
	}
	fmt.Fprintf(&b, " cs3=%s cs3Label=hash msg=%s", ev.Hash, escape.CEFValue(ev.Text()))
	return b.String()
}

// ExportCEF writes the events of a time range in the Common Event Format, one per line. The output
// is only for reading. Use [Archive.Export] for output that can be verified.
func (a *Archive) ExportCEF(w io.Writer, want TimeRange, s Source) error {
	return a.ForEach(0, func(ev *entry.Event) error {
		if !want.containsTime(ev.Wall) {
			return nil
		}
		_, err := io.WriteString(w, s.FormatCEF(ev)+"\n")
		return err
	})
}

// formatNonZero returns n in decimal, or "" for 0, so that the field is omitted.
func formatNonZero(n uint64) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprint(n)
}
