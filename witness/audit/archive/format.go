package archive

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness/entry"
)

// The formats of an event for other systems.
const (
	FormatSyslog = "rfc5424" // text with structured data
	FormatCEF    = "cef"     // ArcSight Common Event Format, revision 25
)

// Source is who speaks in messages to other systems.
type Source struct {
	Host      string // that sends
	ClusterID string // id of the witness cluster
	Version   string // of the program
}

// facility is "log audit", RFC 5424, table 1.
const facility = 13

// severities of RFC 5424, table 2, and of CEF (0 to 10).
var severities = map[string]struct{ syslog, cef int }{
	entry.SeverityInfo:  {6, 3},
	entry.SeverityWarn:  {4, 6},
	entry.SeverityAlert: {1, 9},
}

// FormatSyslog returns an event as a message of RFC 5424, without any framing.
func (s Source) FormatSyslog(ev *entry.Event, format string) string {
	sev := severities[ev.Severity].syslog
	head := fmt.Sprintf("<%d>1 %s %s quorate - %s ", facility*8+sev, time.UnixMilli(ev.Wall).UTC().Format("2006-01-02T15:04:05.000Z07:00"), escape.SyslogHeader(s.Host, 255), escape.SyslogHeader(ev.Kind, 32))
	if format == FormatCEF {
		return head + "- " + s.FormatCEF(ev)
	}
	// 32473 is the enterprise number that RFC 5612 reserves for documentation;
	// there is none of our own.
	var b strings.Builder
	fmt.Fprintf(&b, `%s[quorate@32473 seq="%d" index="%d" witnesses="%s" hash="%s"`, head, ev.Seq, ev.Index, s.ClusterID, ev.Hash)
	for _, f := range fields(ev) {
		if f.value != "" {
			fmt.Fprintf(&b, ` %s="%s"`, f.name, escape.SyslogParam(f.value))
		}
	}
	b.WriteString("] " + escape.Line(ev.Text()))
	return b.String()
}

type field struct{ name, cef, value string }

func fields(ev *entry.Event) []field {
	return []field{
		{"by", "suser", ev.By},
		{"host", "dhost", ev.Host},
		{"cluster", "cs1", ev.Cluster},
		{"rule", "cs2", ev.Rule},
		{"epoch", "cn1", number(ev.Epoch)},
		{"request", "cn2", number(ev.Request)},
		{"action", "cs4", ev.Action},
	}
}

var cefLabels = map[string]string{"cs1": "cluster", "cs2": "rule", "cn1": "epoch", "cn2": "request", "cs4": "action"}

// FormatCEF returns an event in the Common Event Format.
func (s Source) FormatCEF(ev *entry.Event) string {
	var b strings.Builder
	name := strings.ReplaceAll(ev.Kind, "-", " ")
	fmt.Fprintf(&b, "CEF:0|Quorate|witness|%s|%s|%s|%d|rt=%d externalId=%d dvchost=%s", escape.CEFHeader(s.Version), escape.CEFHeader(ev.Kind), escape.CEFHeader(name),
		severities[ev.Severity].cef, ev.Wall, ev.Seq, escape.CEFValue(s.Host))
	for _, f := range fields(ev) {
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

// ExportCEF writes a range of events, one on a line. It holds for reading: only
// an [Archive.Export] can be checked.
func (a *Archive) ExportCEF(w io.Writer, want TimeRange, s Source) error {
	return a.ForEach(0, func(ev *entry.Event) error {
		if !want.holds(ev.Wall) {
			return nil
		}
		_, err := io.WriteString(w, s.FormatCEF(ev)+"\n")
		return err
	})
}

func number(n uint64) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprint(n)
}
