package message

import (
	"regexp"
	"strings"
	"testing"
	"text/template/parse"

	"github.com/quorate/quorate/test/must"
)

// maxFirstSentence is the limit for the first sentence of a message, in characters.
const maxFirstSentence = 100

// sampleName stands for the name of a host, a cluster or a user.
const sampleName = "billing-db"

// longText stands for text of any length, such as an error or an operator's comment.
var longText = strings.Repeat("x", maxFirstSentence)

// nestedCodes lists the fields that contain another message. A key is a code and an action of its
// template. The value matches the codes that the action can print.
var nestedCodes = map[string]string{
	"certificate.renewal-due {{.expiry}}":     `certificate\.(expired|expiring)`,
	"cluster.former-primary-stopped {{.how}}": `cluster\.former-primary-(demoted|off)`,
	"confirm.not-accepted {{.cause}}":         `fencing\.grade-not-accepted`,
	"dns.preparation {{.change}}":             `dns\.(prepared|preparation-).*`,
	"drill.event {{.event}}": `drill\.(announced|clock-jumped|failed|no-window|not-measured|not-run|passed|` +
		`scheduled|skipped|waiting)`,
	"execution.event {{.event}}": `execution\.(aborted|ended|paused|permission-lost|restored|resumed|stale|` +
		`started|superseded)|step\.failed`,
	"execution.stale {{.change}}":      `change\.(member-recovered|new-primary|primary-failed)`,
	"log.command-refused {{.command}}": `command\..*`,
	"fencing.unconfirmed {{.doubt}}": `fencing\.(device-untested|device-untrusted|found-running|grade-not-accepted|` +
		`new-lease|no-evidence|other-host)`,
	"phase.promoted {{.promotion}}":  `cluster\.promoted`,
	"request.stale {{.change}}":      `change\..*`,
	"step.approved {{.approval}}":    `step\.approval`,
	"step.event {{.event}}":          `step\.(approved|ended|needs-approval|started)`,
	"witness.membership {{.change}}": `witness\.(added|demoted|leader|moved|promoted|removed)`,
	"witness.settings {{.step}}":     `witness\.settings-.*`,

	// These fields end with an operator's comment.
	"access.cluster-closed {{.reason}}":    `log\.reason`,
	"access.principal-removed {{.reason}}": `log\.reason`,
	"access.principal-set {{.reason}}":     `log\.reason`,
	"access.reviewed {{.reason}}":          `log\.reason`,
	"access.token-issued {{.reason}}":      `log\.reason`,
	"access.token-revoked {{.reason}}":     `log\.reason`,
	"config.applied {{.reason}}":           `log\.reason`,
	"log.requester {{.reason}}":            `log\.reason`,
	"witness.membership {{.reason}}":       `log\.reason`,
	"cluster.removed {{person .by}}":       `log\.requester`,
	"drill.skipped {{.by}}":                `log\.requester`,
}

// sampleValues has the text that an action prints. The first pattern that matches the action
// applies, and the default is sampleName.
var sampleValues = []struct{ pattern, text string }{
	// These fields can have any length, so they must not be part of the first sentence.
	{`^\{\{\.(cause|doubt|error|loss|problem|result)\}\}`, longText},
	{`^\{\{action `, "power-off confirmation"},
	{`^\{\{because `, ": " + sampleName},
	{`^\{\{clock `, "15:04:05 UTC"},
	{`^\{\{count `, "12 approvals"},
	{`^\{\{date `, "2006-01-02 15:04"},
	{`^\{\{signal `, describeSignal("renewal", sampleName, true)},
	{`_seconds`, "1m30s"},
	{`^\{\{\.(alert|epoch|execution|index|old_epoch|report|request|seq)\}\}`, "12345"},
	{`^\{\{\.(alive|approvals|attempt|connected|count|level|members|percent|required|voters)\}\}`, "12"},
}

// TestFirstSentenceIsShort checks every branch of every template, alone and inside the templates
// that wrap it.
func TestFirstSentenceIsShort(t *testing.T) {
	for code := range catalogEntries {
		longest := ""
		for _, text := range expandTemplate(t, code) {
			if sentence, _, _ := strings.Cut(text, ". "); len(sentence) > len(longest) {
				longest = sentence
			}
		}
		if len(longest) > maxFirstSentence {
			t.Errorf("the first sentence of %s has %d characters, but the limit is %d: %s",
				code, len(longest), maxFirstSentence, longest)
		}
	}
}

// TestNestedCodesExist keeps nestedCodes in step with the catalog.
func TestNestedCodesExist(t *testing.T) {
	sources := map[string]string{}
	for code, source := range catalogEntries {
		sources[code] = source
	}
	for key := range nestedCodes {
		code, action, _ := strings.Cut(key, " ")
		must.Contain(t, sources[code], action)
		must.Equal(t, len(expandAction(t, code, action)) > 0, true, "for whether a code matches", key)
	}
}

// expandTemplate returns the texts that the template of a code can print with the sample values.
func expandTemplate(t *testing.T, code string) []string {
	return expandList(t, code, must.Get(catalog()[code]())(t).Root)
}

// expandList returns one text for each combination of the branches in list, which may be nil.
func expandList(t *testing.T, code string, list *parse.ListNode) []string {
	texts := []string{""}
	if list == nil {
		return texts
	}
	for _, node := range list.Nodes {
		var endings, longer []string
		switch n := node.(type) {
		case *parse.TextNode:
			endings = []string{string(n.Text)}
		case *parse.ActionNode:
			endings = expandAction(t, code, n.String())
		case *parse.IfNode:
			endings = append(expandList(t, code, n.List), expandList(t, code, n.ElseList)...)
		case *parse.WithNode:
			endings = append(expandList(t, code, n.List), expandList(t, code, n.ElseList)...)
		default:
			t.Fatalf("the template of %s uses a %T, which this test cannot expand", code, node)
		}
		for _, text := range texts {
			for _, ending := range endings {
				longer = append(longer, text+ending)
			}
		}
		texts = longer
	}
	return texts
}

// expandAction returns the texts that an action, such as {{.host}}, prints in the template of a code.
func expandAction(t *testing.T, code, action string) (texts []string) {
	if pattern, isNested := nestedCodes[code+" "+action]; isNested {
		matcher := regexp.MustCompile("^(" + pattern + ")$")
		for nested := range catalogEntries {
			if matcher.MatchString(nested) {
				texts = append(texts, expandTemplate(t, nested)...)
			}
		}
		return texts
	}
	if strings.HasPrefix(action, "{{comment ") {
		comment := templateFuncs["comment"].(func(string) string)
		return []string{comment(""), comment(longText)}
	}
	for _, sample := range sampleValues {
		if regexp.MustCompile(sample.pattern).MatchString(action) {
			return []string{sample.text}
		}
	}
	return []string{sampleName}
}
