package docs

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

var (
	productFile = regexp.MustCompile(`^(cmd|dnsfailover|fencing|hw|image|internal|witness)/.*\.(go|js|html)$|` +
		`^witness/message/catalog/|^witness/httpapi/description\.yaml$|^witness/cluster/adopt/.*\.(py|sh)$`)
	// notShipped matches tests, simulators and third-party code.
	notShipped  = regexp.MustCompile(`_test\.go$|/testdata/|^witness/sim/|^fencing/simulated/|/assets/lib/`)
	lineComment = regexp.MustCompile(`(?m)(^|[ \t])(//|#) .*$`)
)

// Messages returns the text that the product can show to users. That is every string literal
// and struct tag of its Go code, and these files without their line comments: the message catalog,
// the API description, the web UI and the adoption scripts.
func Messages(t testing.TB, repo fs.FS) (messages []Text) {
	t.Helper()
	isProduct := func(name string) bool { return productFile.MatchString(name) && !notShipped.MatchString(name) }
	for _, file := range readFiles(t, repo, isProduct) {
		if path.Ext(file.Path) == ".go" {
			messages = append(messages, goStrings(t, file)...)
			continue
		}
		file.Content = lineComment.ReplaceAllString(file.Content, "")
		messages = append(messages, file)
	}
	return messages
}

// goStrings returns the strings of a Go file. A concatenation is one string, with %s for each
// operand that is not a literal.
func goStrings(t testing.TB, file Text) (found []Text) {
	t.Helper()
	positions := token.NewFileSet()
	var visit func(ast.Node) bool
	var concatenate func(ast.Expr) string
	concatenate = func(e ast.Expr) string {
		if sum, ok := e.(*ast.BinaryExpr); ok && sum.Op == token.ADD {
			return concatenate(sum.X) + concatenate(sum.Y)
		}
		if literal, ok := e.(*ast.BasicLit); ok && literal.Kind == token.STRING {
			return must.Get(strconv.Unquote(literal.Value))(t)
		}
		ast.Inspect(e, visit)
		return "%s"
	}
	visit = func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.ImportSpec:
			return false
		case *ast.BasicLit:
			if n.Kind != token.STRING {
				return false
			}
		case *ast.BinaryExpr:
			if n.Op != token.ADD {
				return true
			}
		default:
			return true
		}
		if content := concatenate(n.(ast.Expr)); strings.ReplaceAll(content, "%s", "") != "" {
			found = append(found, Text{file.Path, positions.Position(n.Pos()).Line, content})
		}
		return false
	}
	ast.Inspect(must.Get(parser.ParseFile(positions, file.Path, file.Content, parser.SkipObjectResolution))(t), visit)
	return found
}
