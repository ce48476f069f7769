package archive

import (
	"regexp"
	"testing"

	"github.com/quorate/quorate/internal/escape/escapetest"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// TestHostileTextCannotInjectFields checks that special characters in an event cannot add or end
// fields of a syslog or CEF message.
func TestHostileTextCannotInjectFields(t *testing.T) {
	const head = `^<\d+>1( [!-~]+){5} `
	for format, grammar := range map[string]string{
		FormatSyslog: head + `\[quorate@32473( \w+="([^"\]\\\n]|\\.)*"){9}\] .*$`,
		FormatCEF:    head + `- (([^|\\\n]|\\.)*\|){7}(\w+=([^=\\\n]|\\.)*){14}$`,
	} {
		for _, s := range append([]string{"harmless"}, escapetest.Corpus...) {
			got := Source{Host: s, Version: s}.FormatSyslog(
				&entry.Event{Kind: s, By: s, Host: s, Cluster: s, Rule: s, Action: s, Message: message.Text(s)}, format,
			)
			if err := escapetest.Check(got); err != nil || !regexp.MustCompile(grammar).MatchString(got) {
				t.Errorf("%s: %q: %v", format, got, err)
			}
		}
	}
}
