package escape

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// plainShellWord matches a word that no shell interprets. zsh expands a leading equals sign.
var plainShellWord = regexp.MustCompile(`^[\w@%+:,./-][\w@%+:,./=-]*$`)

// Shell returns a single line from which a shell reads exactly the given words. A word with a
// control character is written as $'...', which POSIX.1-2024 defines. An older shell reads such a
// word incorrectly, but executes no part of it.
func Shell(words ...string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		switch {
		case plainShellWord.MatchString(word):
			quoted[i] = word
		case Line(word) == word:
			quoted[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		default:
			quoted[i] = quoteWithOctalEscapes(word)
		}
	}
	return strings.Join(quoted, " ")
}

func quoteWithOctalEscapes(word string) string {
	var b strings.Builder
	for _, c := range []byte(word) {
		isPrintable := c >= ' ' && c <= '~'
		if isPrintable && c != '\'' && c != '\\' {
			b.WriteByte(c)
		} else {
			fmt.Fprintf(&b, `\%03o`, c)
		}
	}
	return "$'" + b.String() + "'"
}

// ShellCommand returns a trusted command, such as "witnessctl fence on", followed by its escaped
// operands and options. If an operand starts with a dash, the operands come last and follow "--",
// so that the program cannot mistake a name for an option.
func ShellCommand(command string, operands []string, options ...string) string {
	words := slices.Concat(operands, options)
	if slices.ContainsFunc(operands, func(operand string) bool { return strings.HasPrefix(operand, "-") }) {
		words = slices.Concat(options, []string{"--"}, operands)
	}
	return strings.TrimSuffix(command+" "+Shell(words...), " ")
}
