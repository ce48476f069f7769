package memberconfig

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness/agent/hook"
)

var (
	nftComment = regexp.MustCompile(`[ \t]*\bcomment "[^"]*"`)
	// nftElements matches the elements of a set or a map, which nft wraps over several lines.
	nftElements = regexp.MustCompile(`(?s)\nelements = \{ (.*) \}`)
	// nftChangingSet matches the flags of a set whose elements come and go at run time.
	nftChangingSet = regexp.MustCompile(`(?m)^flags .*\b(dynamic|timeout)\b`)
)

// agentTablePrefix starts the agent's own tables. They reject the clients of a MariaDB replica, or
// drop packets during a network drill.
const agentTablePrefix = "inet quorate-"

// readNftables returns the ruleset of this host. The option --stateless omits the values of
// counters and quotas, and nft prints no handles by default.
//
// The text format is used, because the JSON of nft 1.0.6 omits the flag "dynamic" and the rules of
// anonymous chains.
func readNftables(ctx context.Context) (reading, error) {
	out, err := hook.Output(ctx, "nft", "--stateless", "--numeric", "list", "ruleset")
	if err != nil {
		return reading{}, fmt.Errorf("nft failed: %w", err)
	}
	return reading{items: parseNftables(out)}, nil
}

// parseNftables returns one item for each table and for each object in a table, with a name such as
// "inet filter chain input". The order of the objects has no effect, but the rules of a chain keep
// their order. Comments are removed, because they have no effect and could contain anything.
func parseNftables(ruleset string) (items []item) {
	var table, object string
	var tableLines, objectLines []string
	for line := range strings.SplitSeq(nftComment.ReplaceAllString(ruleset, ""), "\n") {
		text := strings.TrimSpace(line)
		switch {
		case text == "" || line[0] == '#':
		case strings.HasPrefix(line, "table "):
			table = strings.TrimSuffix(strings.TrimPrefix(line, "table "), " {")
			tableLines = nil
		case line == "}":
			items = append(items, item{table, strings.Join(tableLines, "\n"), true})
		case line == "\t}":
			items = append(items, item{table + " " + object, normalizeNftObject(objectLines), true})
			object = ""
		case object != "":
			objectLines = append(objectLines, text)
		case strings.HasSuffix(text, " {"):
			object = strings.TrimSuffix(text, " {")
			objectLines = nil
		default:
			tableLines = append(tableLines, text) // An example is "flags dormant".
		}
	}
	return slices.DeleteFunc(items, func(it item) bool { return strings.HasPrefix(it.name, agentTablePrefix) })
}

// normalizeNftObject joins the lines of an object. It sorts the elements of a set or a map and puts
// each on a line of its own, or omits them if they change at run time.
func normalizeNftObject(lines []string) string {
	text := strings.Join(lines, "\n")
	return nftElements.ReplaceAllStringFunc(text, func(match string) string {
		if nftChangingSet.MatchString(text) {
			return ""
		}
		list := nftElements.FindStringSubmatch(match)[1]
		elements := strings.Split(strings.ReplaceAll(list, "\n", " "), ", ")
		slices.Sort(elements)
		return "\nelement " + strings.Join(elements, "\nelement ")
	})
}
