package arch

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// TestNoWorkerLoopInWitnessd keeps the daemon package a list of components. A loop that waits
// repeatedly belongs in the package of its feature.
func TestNoWorkerLoopInWitnessd(t *testing.T) {
	for _, body := range []string{
		"for { select {} }", "for range 3 { <-time.After(1) }", "for range time.Tick(1) {}", "time.NewTicker(1)",
		"for { time.Sleep(1) }",
	} {
		if len(findWorkerLoops(t, "example.go", "package main\nfunc f() { "+body+" }")) == 0 {
			t.Errorf("%s is not taken for a worker loop", body)
		}
	}
	seen := 0
	for _, file := range goFiles(t) {
		if filepath.Dir(file) != "witness/daemon" || strings.HasSuffix(file, "_test.go") {
			continue
		}
		seen++
		for _, at := range findWorkerLoops(t, filepath.Join("../..", file), nil) {
			t.Errorf("%s: move the worker loop to its package, and add one line to the list of workers", at)
		}
	}
	if seen == 0 {
		t.Error("found no files, so the test searches the wrong directory")
	}
}

// findWorkerLoops returns the positions at which a Go file creates a ticker or waits inside a loop.
// If src is not nil, it is parsed in place of the file.
func findWorkerLoops(t *testing.T, file string, src any) (at []token.Position) {
	files := token.NewFileSet()
	ast.PreorderStack(must.Get(parser.ParseFile(files, file, src, 0))(t), nil,
		func(n ast.Node, ancestors []ast.Node) bool {
			ticks, waits := false, false
			switch n := n.(type) {
			case *ast.SelectStmt:
				waits = true
			case *ast.UnaryExpr:
				waits = n.Op == token.ARROW
			case *ast.SelectorExpr:
				ticks = n.Sel.Name == "NewTicker" || n.Sel.Name == "Tick"
				waits = n.Sel.Name == "Sleep"
			}
			if ticks || waits && slices.ContainsFunc(ancestors, isLoop) {
				at = append(at, files.Position(n.Pos()))
			}
			return true
		})
	return at
}

func isLoop(n ast.Node) bool {
	_, isFor := n.(*ast.ForStmt)
	_, isRange := n.(*ast.RangeStmt)
	return isFor || isRange
}
