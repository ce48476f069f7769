package docs

import (
	"regexp"
	"strings"
)

// Block is a fenced code block, without the indentation of its fence.
type Block struct {
	Text
	Language string
	Example  string // The file in examples/ that the comment before the block names.
}

var (
	openingFence  = regexp.MustCompile("^( *)(```+)(\\S*)")
	exampleMarker = regexp.MustCompile(`^\s*<!-- example: (\S+) -->\s*$`)
	inlineCode    = regexp.MustCompile("`[^`\n]+`")
)

// Split separates the code blocks of a page from its prose. In the prose, empty lines replace
// each block and its example marker. A marker that precedes no block stays in the prose.
func Split(page Text) (prose Text, blocks []Block) {
	lines := strings.Split(page.Content, "\n")
	for i := 0; i < len(lines); i++ {
		opening := openingFence.FindStringSubmatch(lines[i])
		if opening == nil {
			continue
		}
		indent, fence := opening[1], opening[2]
		block := Block{Text: Text{Path: page.Path, Line: i + 2}, Language: opening[3]}
		if marker := exampleMarker.FindStringSubmatch(lines[max(i-1, 0)]); marker != nil {
			block.Example, lines[i-1] = marker[1], ""
		}
		lines[i] = ""
		var content strings.Builder
		for i++; i < len(lines); i++ {
			line := lines[i]
			lines[i] = ""
			if strings.TrimSpace(line) == fence {
				break
			}
			content.WriteString(strings.TrimPrefix(line, indent) + "\n")
		}
		block.Content = content.String()
		blocks = append(blocks, block)
	}
	return Text{page.Path, 1, strings.Join(lines, "\n")}, blocks
}
