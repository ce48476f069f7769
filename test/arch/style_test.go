package arch

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/quorate/quorate/test/must"
)

const (
	maxColumns = 120
	tabColumns = 4

	maxOperands       = 3
	maxAssignedValues = 3

	// maxOneWordPercent limits the unexported functions whose name is a single word, such as run.
	maxOneWordPercent = 20
)

// styleReport is the result of checking the style of one Go file.
type styleReport struct {
	violations []string
	// unexported counts the unexported functions and methods, and oneWord those among them whose
	// name is a single word.
	unexported, oneWord int
}

// checkStyle checks the rules for line length, conditions and assignments in docs/dev/style.md.
// The linters cannot express them: they count no operands, and cannot exempt raw strings.
func checkStyle(t *testing.T, name, source string) styleReport {
	t.Helper()
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, name, source, parser.SkipObjectResolution)
	must.NoError(t, err)

	var report styleReport
	reportAt := func(line int, format string, args ...any) {
		report.violations = append(report.violations, fmt.Sprintf("%s:%d: ", name, line)+fmt.Sprintf(format, args...))
	}
	lineOf := func(pos token.Pos) int { return files.Position(pos).Line }
	cannotBeWrapped := map[int]bool{}
	ast.Inspect(file, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.BasicLit:
			if isUnbreakable(node) {
				for line := lineOf(node.Pos()); line <= lineOf(node.End()); line++ {
					cannotBeWrapped[line] = true
				}
			}
		case *ast.BinaryExpr:
			if n := countOperands(node); n > maxOperands {
				reportAt(lineOf(node.Pos()), "the condition has %d operands. Give its parts names", n)
				return false
			}
		case *ast.AssignStmt:
			if len(node.Rhs) > maxAssignedValues {
				reportAt(lineOf(node.Pos()), "%d values are assigned at once. Assign one per line", len(node.Rhs))
			}
		case *ast.FuncDecl:
			report.countFunction(node.Name)
		}
		return true
	})
	for i, line := range strings.Split(source, "\n") {
		columns := utf8.RuneCountInString(line) + (tabColumns-1)*strings.Count(line, "\t")
		if columns > maxColumns && !cannotBeWrapped[i+1] {
			reportAt(i+1, "the line has %d columns, and the limit is %d", columns, maxColumns)
		}
	}
	return report
}

// countFunction adds a function to the counts, unless it is exported or its name is fixed by Go.
func (r *styleReport) countFunction(name *ast.Ident) {
	if name.IsExported() || name.Name == "main" || name.Name == "init" {
		return
	}
	r.unexported++
	if name.Name == strings.ToLower(name.Name) {
		r.oneWord++
	}
}

// isUnbreakable reports whether a literal cannot be wrapped. That is true of raw strings, which
// include struct tags, and of long strings without a space, such as URLs and hashes.
func isUnbreakable(literal *ast.BasicLit) bool {
	isLongWord := len(literal.Value) > maxColumns/2 && !strings.Contains(literal.Value, " ")
	return strings.HasPrefix(literal.Value, "`") || isLongWord
}

// countOperands returns the number of expressions that a condition combines with && and ||.
func countOperands(expr ast.Expr) int {
	switch expr := ast.Unparen(expr).(type) {
	case *ast.UnaryExpr:
		return countOperands(expr.X)
	case *ast.BinaryExpr:
		if expr.Op == token.LAND || expr.Op == token.LOR {
			return countOperands(expr.X) + countOperands(expr.Y)
		}
	}
	return 1
}

func TestStyleViolationsAreRecognized(t *testing.T) {
	words := strings.Repeat("word ", 30)
	for statement, want := range map[string]int{
		"x := a && (b || c)":       0,
		"x := a && !(b || c || d)": 1,
		"a, b, c, d := 1, 2, 3, 4": 1,
		`x := "` + words + `"`:     1,
		"x := `" + words + "`":     0,
		"x := 1 // " + words:       1,
	} {
		report := checkStyle(t, "example.go", "package p\nfunc f() {\n"+statement+"\n}\n")
		must.Equal(t, len(report.violations), want, statement)
	}
}

func TestStyle(t *testing.T) {
	unexported, oneWord := 0, 0
	for _, name := range goFiles(t) {
		if strings.Contains(name, "/testdata/") {
			continue
		}
		source, err := os.ReadFile(filepath.Join("../..", name))
		must.NoError(t, err)
		report := checkStyle(t, name, string(source))
		for _, violation := range report.violations {
			t.Error(violation)
		}
		unexported += report.unexported
		oneWord += report.oneWord
	}
	if percent := 100 * oneWord / unexported; percent > maxOneWordPercent {
		t.Errorf("%d %% of the unexported functions have a one-word name, and the limit is %d %%. "+
			"Use a verb and an object", percent, maxOneWordPercent)
	}
}
