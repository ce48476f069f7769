package recovery

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/test/must"
)

func TestInvalidExecutionNamesTheViolatedLimit(t *testing.T) {
	e := Execution{Mode: ModeAfterFailover}
	must.Contain(t, e.validateSteps().Msg, "exactly one cluster")
	e.Steps = slices.Grow(e.Steps, 2001)[:2001]
	must.Contain(t, e.validateSteps().Msg, "at most 2000 steps")
}
