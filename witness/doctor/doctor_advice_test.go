package doctor

import (
	"context"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
)

func TestAdviceIsShownButIsNoFailure(t *testing.T) {
	for _, c := range []struct {
		findings []api.Condition
		failures int
		mark     string
		summary  string
	}{
		{
			asAdvice(newFinding(false, "fix it", "text")),
			0,
			"advice clock:",
			"no problems found in 1 check, 1 recommendation\n",
		},
		{newFinding(false, "fix it", "text"), 1, "warning clock:", "1 problem found in 1 check\n"},
		{asAdvice(newFinding(true, "fix it", "text")), 1, "ERROR clock:", "1 problem found in 1 check\n"},
	} {
		var r Result
		check := Check[int]{ID: "clock", Run: func(context.Context, int) []api.Condition { return c.findings }}
		RunChecks(t.Context(), &r, []Check[int]{check}, 0)
		var out strings.Builder
		r.WriteText(&out)
		must.Equal(t, r.FailureCount(), c.failures, out.String())
		if !strings.HasPrefix(out.String(), c.mark) || !strings.HasSuffix(out.String(), c.summary) {
			t.Errorf("want %q and %q in:\n%s", c.mark, c.summary, out.String())
		}
	}
}
