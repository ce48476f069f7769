package docs

import (
	"regexp"
	"slices"
	"strings"
)

// syntax is the kind of text in which a command line appears.
type syntax int

const (
	inSentence   syntax = iota // The command line may continue as a sentence.
	inCodeSpan                 // The command line may omit arguments.
	inShellBlock               // A reader runs the command line as it is.
)

// commandLine is an occurrence of a program's name, with the words that follow it.
type commandLine struct {
	path   string
	line   int
	syntax syntax
	words  []string
	// isCertain is false if the program's name may be an argument of another command, as in `apt
	// install`.
	isCertain bool
}

var (
	// shellWord matches the next word, which may contain quotes, substitutions and alternatives
	// such as on|off.
	shellWord = regexp.MustCompile(`^(?:[ \t]|\\\n)+((?:"[^"\n]*"|'[^'\n]*'|\$\([^)]*\)|\$?\{+[^}]*\}+|\b\\?\|\b|` +
		`[^\s"'|;&<>()\\` + "`" + `])+)(>?)`)
	// commandPosition matches the text before a program that a shell runs.
	commandPosition = regexp.MustCompile(`(^|[|;&("']|\$ )\s*(\w+=\S*\s+|sudo\s+(-u \S+\s+)?)*(\S*/)?$`)
	// unitPosition matches the text before the name of a systemd unit.
	unitPosition  = regexp.MustCompile(`\b(systemctl|journalctl)( [\w-]+)* $`)
	commandOrFlag = regexp.MustCompile(`^-{0,2}[a-z][a-z|\\-]*(=|$)`)
)

// sentenceWords can follow the name of a program in an ordinary sentence. They are not subcommands.
var sentenceWords = strings.Fields(`
	and authenticates calls can cannot could does find for has have in into is itself keeps may must on or passes
	printed process reads running runs the there to uses was with works would yourself`)

// findCommandLines returns the command lines of a program in a text.
func findCommandLines(program string, text Text, outer syntax) (found []commandLine) {
	if !strings.Contains(text.Content, program) {
		return nil
	}
	name := regexp.MustCompile(`(?:^|[^\w.-])(` + program + `) `)
	for _, match := range name.FindAllStringSubmatchIndex(text.Content, -1) {
		start, end := match[2], match[3]
		before := text.Content[strings.LastIndexByte(text.Content[:start], '\n')+1 : start]
		command := commandLine{path: text.Path, line: text.LineAt(start), syntax: outer}
		if outer == inSentence && strings.HasSuffix(before, "`") {
			command.syntax = inCodeSpan
			before = ""
		}
		if outer == inShellBlock && strings.Contains(" "+before, " # ") {
			command.syntax = inSentence
		}
		command.words = splitWords(cutAtClosingQuote(before, text.Content[end:]), command.syntax)
		if len(command.words) == 0 || !commandOrFlag.MatchString(command.words[0]) {
			continue
		}
		command.isCertain = commandPosition.MatchString(before)
		if command.syntax == inSentence {
			// An example of a path argument is `--dir /var/lib/NAME`.
			isPathArgument := strings.HasSuffix(before, "/") && !command.isCertain
			command.isCertain = !isPathArgument && !slices.Contains(sentenceWords, command.words[0])
		}
		if !unitPosition.MatchString(before) {
			found = append(found, command)
		}
	}
	return found
}

// cutAtClosingQuote returns the rest of a command line that starts directly after a quotation mark.
func cutAtClosingQuote(before, rest string) string {
	for _, quote := range []string{`"`, `'`} {
		if strings.HasSuffix(before, quote) {
			rest, _, _ = strings.Cut(rest, quote)
		}
	}
	return rest
}

// splitWords returns the words up to the end of the command or the sentence.
func splitWords(rest string, s syntax) (words []string) {
	for {
		match := shellWord.FindStringSubmatch(rest)
		if match == nil || strings.HasPrefix(match[1], "#") {
			return words
		}
		word, isRedirected := strings.Trim(match[1], "[]"), match[2] != ""
		if isRedirected && word == "2" {
			return words
		}
		if trimmed := strings.TrimRight(word, ".,:"); s == inSentence && trimmed != word {
			return append(words, trimmed)
		}
		words = append(words, word)
		if isRedirected {
			return words
		}
		rest = rest[len(match[0]):]
	}
}

// pageCommandLines returns the command lines of a program in the code blocks and the inline code of
// a page.
func pageCommandLines(program string, page Text) (found []commandLine) {
	prose, blocks := Split(page)
	for _, span := range inlineCode.FindAllStringIndex(prose.Content, -1) {
		if code := prose.Content[span[0]+1 : span[1]-1]; strings.Contains(code, program) {
			found = append(found,
				findCommandLines(program, Text{page.Path, prose.LineAt(span[0]), code}, inCodeSpan)...)
		}
	}
	for _, block := range blocks {
		s := inSentence
		if block.Language == "sh" {
			s = inShellBlock
		}
		found = append(found, findCommandLines(program, block.Text, s)...)
	}
	return found
}
