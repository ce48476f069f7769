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

// TestNoWorkerLoopInWitnessd keeps the daemon a list of parts: whatever waits for something again and again has a room.
func TestNoWorkerLoopInWitnessd(t *testing.T) {
	for _, body := range []string{"for { select {} }", "for range 3 { <-time.After(1) }", "for range time.Tick(1) {}", "time.NewTicker(1)", "for { time.Sleep(1) }"} {
		if len(workerLoops(t, "example.go", "package main\nfunc f() { "+body+" }")) == 0 {
			t.Errorf("%s is not taken for a worker loop", body)
		}
	}
	seen := 0
	for _, file := range goFiles(t) {
		if filepath.Dir(file) != "witness/daemon" || strings.HasSuffix(file, "_test.go") {
			continue
		}
		seen++
		for _, at := range workerLoops(t, filepath.Join("../..", file), nil) {
			t.Errorf("%s: a worker loop belongs in its room, and one line about it in the list of workers", at)
		}
	}
	if seen == 0 {
		t.Error("no file seen: this test looks in the wrong place")
	}
}

// workerLoops returns where a file has a ticker, or waits inside a loop.
func workerLoops(t *testing.T, file string, src any) (at []token.Position) {
	files := token.NewFileSet()
	ast.PreorderStack(must.Get(parser.ParseFile(files, file, src, 0))(t), nil, func(n ast.Node, above []ast.Node) bool {
		ticks, waits := false, false
		switch n := n.(type) {
		case *ast.SelectStmt:
			waits = true
		case *ast.UnaryExpr:
			waits = n.Op == token.ARROW
		case *ast.SelectorExpr:
			ticks, waits = n.Sel.Name == "NewTicker" || n.Sel.Name == "Tick", n.Sel.Name == "Sleep"
		}
		if ticks || waits && slices.ContainsFunc(above, isLoop) {
			at = append(at, files.Position(n.Pos()))
		}
		return true
	})
	return at
}

func isLoop(n ast.Node) bool {
	_, counts := n.(*ast.ForStmt)
	_, ranges := n.(*ast.RangeStmt)
	return counts || ranges
}
