package arch

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/docs"
	"github.com/quorate/quorate/test/must"
)

// retiredTerms maps terms that users must not see to the standard terms. It omits words that also
// have a legitimate use, such as "holder", "order" and "room".
var retiredTerms = map[string]string{
	"trio|trios":                        "witness cluster",
	"louder":                            "escalated",
	"whoever|nobody|somebody":           "a noun, such as any user or no member",
	"in good order":                     "graceful",
	"see to|sees to|seen to by":         "acknowledge",
	"mend|mends|mended|mending":         "fix",
	"anew":                              "again",
	"folder|folders":                    "directory",
	"laboratory|laboratories":           "test environment",
	"neighbour|neighbours|neighbouring": "tenant or other cluster",
	"proven off|proved off":             "fenced or confirmed off",
	"unproven":                          "untested or unconfirmed",
	"in clear":                          "unencrypted",
	"quiet hour":                        "maintenance window",
	"by a person|for a person|needs a person": "operator",
}

// allowedTerms lists the exceptions as "file: term", each with the reason.
var allowedTerms = map[string]string{
	"witness/consensus/rollback_settle.go: nobody": "it is stored as a Raft vote, and is never shown",
}

var wordPattern = regexp.MustCompile(`[a-z]+`)

// findRetiredTerms returns the standard term for each retired term that a text contains. It also
// finds terms in names such as louder_after.
func findRetiredTerms(text string) map[string]string {
	words := " " + strings.Join(wordPattern.FindAllString(strings.ToLower(text), -1), " ") + " "
	found := map[string]string{}
	for terms, standard := range retiredTerms {
		for term := range strings.SplitSeq(terms, "|") {
			if strings.Contains(words, " "+term+" ") {
				found[term] = standard
			}
		}
	}
	return found
}

func TestRetiredTermsAreRecognized(t *testing.T) {
	for text, want := range map[string]int{
		"The Trio is proven off.":             2,
		"alerts.louder_after":                 1,
		"We recommend it in cleartext tests.": 0,
	} {
		must.Equal(t, len(findRetiredTerms(text)), want, text)
	}
}

func TestUserTextHasNoRetiredTerms(t *testing.T) {
	repo := docs.Repository(t)
	isUsed := map[string]bool{}
	for _, text := range append(docs.UserPages(t, repo), docs.Messages(t, repo)...) {
		for i, line := range strings.Split(text.Content, "\n") {
			for term, standard := range findRetiredTerms(line) {
				exception := fmt.Sprintf("%s: %s", text.Path, term)
				isUsed[exception] = true
				if allowedTerms[exception] == "" {
					t.Errorf("%s:%d: replace %q with %s", text.Path, text.Line+i, term, standard)
				}
			}
		}
	}
	for exception := range allowedTerms {
		if !isUsed[exception] {
			t.Errorf("remove the unused exception %q from allowedTerms", exception)
		}
	}
}
