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

var (
	// daemonDirs contain the code that runs inside witnessd.
	daemonDirs = []string{
		"witness", "fencing", "dnsfailover", "hw", "cmd/witnessd", "internal/connlimit", "internal/pki",
	}

	// outsideDaemon lists the packages in those directories that run elsewhere: on database hosts,
	// in tests or in the demo. An agent must crash, so that its supervisor stops the service.
	outsideDaemon = []string{"fencing/simulated", "witness/sim", "witness/agent", "witness/client"}

	// unguardedStarters start goroutines that do not recover from panics.
	unguardedStarters = []string{"sync.WaitGroup", "errgroup.Group", "errgroup.WithContext", "time.AfterFunc"}
)

// TestEveryGoroutineOfAWitnessRecovers checks that the daemon starts goroutines only through
// internal/panics. All witnesses run the same jobs on the same state, so one unrecovered panic
// would stop them all.
func TestEveryGoroutineOfAWitnessRecovers(t *testing.T) {
	for _, body := range []string{"go f()", "var wg sync.WaitGroup", "time.AfterFunc(1, f)"} {
		if len(findUnguardedGoroutines(t, "example.go", "package p\nfunc f() { "+body+" }")) == 0 {
			t.Errorf("%s is not recognized", body)
		}
	}
	for _, file := range goFiles(t) {
		contains := func(dir string) bool { return isWithin(file, dir) }
		inDaemon := slices.ContainsFunc(daemonDirs, contains) && !slices.ContainsFunc(outsideDaemon, contains)
		if !inDaemon || strings.HasSuffix(file, "_test.go") {
			continue
		}
		for _, at := range findUnguardedGoroutines(t, filepath.Join("../..", file), nil) {
			t.Errorf("%s: a panic here would stop the witness: use Go, Group, Jobs or Supervisor of internal/panics",
				at)
		}
	}
}

// findUnguardedGoroutines returns the positions at which a file starts goroutines without
// recovering from their panics. A go statement is accepted if the comment "// Must not recover"
// follows on the same line.
func findUnguardedGoroutines(t *testing.T, file string, source any) (found []token.Position) {
	files := token.NewFileSet()
	parsed := must.Get(parser.ParseFile(files, file, source, parser.ParseComments))(t)
	exempt := map[int]bool{}
	for _, comment := range parsed.Comments {
		exempt[files.Position(comment.Pos()).Line] = strings.HasPrefix(comment.Text(), "Must not recover")
	}
	for node := range ast.Preorder(parsed) {
		_, starts := node.(*ast.GoStmt)
		if selector, ok := node.(*ast.SelectorExpr); ok {
			pkg, isName := selector.X.(*ast.Ident)
			starts = isName && slices.Contains(unguardedStarters, pkg.Name+"."+selector.Sel.Name)
		}
		if at := files.Position(node.Pos()); starts && !exempt[at.Line] {
			found = append(found, at)
		}
	}
	return found
}
