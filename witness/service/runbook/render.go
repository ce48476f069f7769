package runbook

import (
	"bytes"
	_ "embed" // for page.html
	"encoding/base64"
	"fmt"
	"html/template"
	"strings"
	"sync"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness/topology"
)

//go:embed page.html
var pageSource string

// pageTemplate escapes all markup. Its function "text" also makes control characters visible.
// Package topology has already escaped the texts in a diagram.
var pageTemplate = sync.OnceValue(func() *template.Template {
	return template.Must(template.New("runbook").Funcs(template.FuncMap{
		"text": escape.Line,
		"svg":  func(s *topology.Shape) template.HTML { return template.HTML(s.SVG()) },
	}).Parse(pageSource))
})

// HTML returns the runbook as one printable page, which loads no other file and has no scripts.
func (d *Document) HTML() ([]byte, error) {
	var out bytes.Buffer
	if err := pageTemplate().Execute(&out, d); err != nil {
		return nil, fmt.Errorf("cannot render the runbook because of an internal error. Report this as a bug: %w", err)
	}
	return out.Bytes(), nil
}

// Markdown returns the runbook in GitHub Flavored Markdown. Each command has its own code block, so
// that a reader cannot copy two alternatives at once. If withDiagram is set, the diagram is embedded
// as a data URL on the last line, which keeps the rest of the file readable as plain text.
func (d *Document) Markdown(withDiagram bool) []byte {
	var out bytes.Buffer
	var diagram *topology.Shape
	fmt.Fprintf(&out, "# Runbook for %s\n", markdownText(d.Service))
	for _, section := range d.Sections {
		marker := "##"
		if section.Subsection {
			marker = "###"
		}
		fmt.Fprintf(&out, "\n%s %s\n", marker, markdownText(section.Heading))
		for _, block := range section.Blocks {
			switch {
			case block.Text != "":
				fmt.Fprintf(&out, "\n%s\n", markdownText(block.Text))
			case block.Warning != "":
				fmt.Fprintf(&out, "\n> **Warning:** %s\n", markdownText(block.Warning))
			case block.Table != nil:
				block.Table.writeMarkdown(&out)
			case withDiagram:
				diagram = block.Diagram
				out.WriteString("\n![Diagram of the sites, hosts and clusters][diagram]\n")
			default:
				out.WriteString("\nThis copy omits the diagram of these roles. Run `witnessctl status` instead.\n")
			}
		}
		for i, step := range section.Steps {
			step.writeMarkdown(&out, i+1)
		}
	}
	if diagram != nil {
		encoded := base64.StdEncoding.EncodeToString([]byte(diagram.SVG()))
		fmt.Fprintf(&out, "\n[diagram]: data:image/svg+xml;base64,%s\n", encoded)
	}
	return out.Bytes()
}

func (t *Table) writeMarkdown(out *bytes.Buffer) {
	writeRow := func(cells []string) {
		for _, cell := range cells {
			fmt.Fprintf(out, "| %s ", markdownText(cell))
		}
		out.WriteString("|\n")
	}
	out.WriteString("\n")
	writeRow(t.Head)
	out.WriteString(strings.Repeat("|---", len(t.Head)) + "|\n")
	for _, row := range t.Rows {
		writeRow(row)
	}
}

// writeMarkdown writes a step. A command is a single line that starts with the name of a program, so
// it cannot end its code block.
func (s *Step) writeMarkdown(out *bytes.Buffer, number int) {
	fmt.Fprintf(out, "\n**Step %d.** %s\n", number, markdownText(s.Text))
	if s.Precondition != "" {
		fmt.Fprintf(out, "\n> **Precondition:** %s\n", markdownText(s.Precondition))
	}
	for _, command := range s.Commands {
		if command.When != "" {
			fmt.Fprintf(out, "\n%s:\n", markdownText(command.When))
		}
		fmt.Fprintf(out, "\n```sh\n%s\n```\n", command.Line)
	}
}

// markdownText escapes text for Markdown. It keeps quotation marks readable, which is safe because
// the text is never part of an HTML attribute.
func markdownText(text string) string {
	return strings.ReplaceAll(escape.Markdown(text), "&quot;", `"`)
}
