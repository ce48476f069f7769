package sentinel

import (
	"bufio"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

func parseRequest(text string) ([]string, error) {
	return readCommand(bufio.NewReaderSize(strings.NewReader(text), maxLineBytes))
}

// parserCases maps requests to their arguments or to their error.
var parserCases = map[string]string{
	"*2\r\n$4\r\nPING\r\n$2\r\n\r\n\r\n": `["PING" "\r\n"]`,
	"auth  'a b'\t\"c\\x41\"\n":          `["auth" "a b" "cA"]`,
	"*-1\r\n":                            "[]",
	"\r\n":                               "[]",
	"a 'b\r\n":                           "unbalanced quotes",
	"*129\r\n":                           "invalid multibulk length",
	"*1\r\n$16385\r\n":                   "invalid bulk length",
	"*1\r\n$-1\r\n":                      "invalid bulk length",
	"*1\r\n:1\r\n":                       "expected '$'",
	"*1\r\n$1\r\nabc":                    "expected CRLF",
	"*1\r\n$4\r\nPI":                     "EOF",
	"\x16\x03\x01":                       "uses TLS",

	strings.Repeat("a", 2000): "too big inline request",

	"*2\r\n$9000\r\n" + strings.Repeat("a", 9000) + "\r\n$9000\r\n": "invalid bulk length",
}

func TestReadCommand(t *testing.T) {
	for text, want := range parserCases {
		args, err := parseRequest(text)
		got := fmt.Sprintf("%q", args)
		if err != nil {
			got = err.Error()
		}
		must.Contain(t, got, want)
	}
}

// FuzzReadCommand checks that an accepted request is within the limits and survives encoding.
func FuzzReadCommand(f *testing.F) {
	for text := range parserCases {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		args, err := parseRequest(text)
		if err != nil || len(args) == 0 {
			return
		}
		if len(args) > maxArguments || len(strings.Join(args, "")) > maxRequestBytes {
			t.Fatalf("accepted %d arguments beyond the limits", len(args))
		}
		var out encoder
		out.startArray(len(args))
		out.addStrings(args...)
		if again, err := parseRequest(string(out.data)); err != nil || !slices.Equal(again, args) {
			t.Fatalf("%q became %q, %v", args, again, err)
		}
		_, _, _, _ = findCommand(args)
		matchesPattern(args[0], "+switch-master")
	})
}

func TestMatchesPattern(t *testing.T) {
	for pattern, want := range map[string]bool{
		"*": true, "+sdown": true, "[-+]sdown": true, "?s*n*": true, "*[a-e]own": true, `\+*`: true, "*w?": true,
		"": false, "sdown": false, "[^+]sdown": false, "+sdown?": false, "*x": false, "[": false, `\`: false,
	} {
		must.Equal(t, matchesPattern(pattern, "+sdown"), want, pattern)
	}
}
