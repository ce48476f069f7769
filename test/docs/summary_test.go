package docs

import (
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"
)

const maxSummaryLength = 100

var (
	summaryEnd = regexp.MustCompile(`[.?!](\s|$)|\n`)
	// commonWord tells English sentences from lists of names and from markup.
	commonWord = regexp.MustCompile(` (the|a|an|is|are|has|of|to|because|cannot) `)
	// notSummary matches struct tags, indented examples, SQL, the fixed replies of the Redis
	// protocol, regular expressions, and the source citations of device models.
	notSummary = regexp.MustCompile(`^(\w+:"|\s|SELECT |ERR |NOAUTH |\W*\(.*\||[\w.-]+\.(com|io|cloud)\b)`)
)

// findLongSummaries finds the messages in Go files whose first sentence is too long. A formatting
// verb counts as its own length, because the value is not known here.
func findLongSummaries(t testing.TB, repo fs.FS) (problems []string) {
	for _, message := range Messages(t, repo) {
		summary := summaryEnd.Split(message.Content, 2)[0]
		length := utf8.RuneCountInString(summary)
		if path.Ext(message.Path) != ".go" || length <= maxSummaryLength {
			continue
		}
		if commonWord.MatchString(summary) && !notSummary.MatchString(summary) {
			problems = append(problems, fmt.Sprintf("%s:%d: the first sentence has %d characters, but the limit is %d",
				message.Path, message.Line, length, maxSummaryLength))
		}
	}
	return problems
}

func TestFirstSentencesAreShort(t *testing.T) {
	half := strings.Repeat("db1 is up ", 5)
	for expression, want := range map[string]string{
		`"HALF" + "HALF. HALF"`: "",
		`"HALF\nHALFHALF"`:      "",
		`"SELECT HALFHALF"`:     "",
		`"HALF" + "HALFx"`:      "has 101 characters",
	} {
		source := "package a\nconst a = " + strings.ReplaceAll(expression, "HALF", half)
		expectProblem(t, expression, findLongSummaries(t, repositoryOf("witness/a.go", source)), want)
	}
	checkRepository(t, findLongSummaries)
}
