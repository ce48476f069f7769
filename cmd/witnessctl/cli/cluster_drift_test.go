package cli

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
)

func TestDriftShowsOnlyTheLinesThatDiffer(t *testing.T) {
	for want, values := range map[string][]api.MemberValue{
		"[[1] [2]]":                      {{Lines: []string{"1"}}, {Lines: []string{"2"}}},
		"[[(empty)] [(does not exist)]]": {{Lines: []string{""}}, {}},
		"[[a b] [b a]]":                  {{Lines: []string{"a", "b"}}, {Lines: []string{"b", "a"}}},
		"[[(lacks the lines shown for other members)] [b]]": {
			{Lines: []string{"a"}}, {Lines: []string{"a", "b"}},
		},
	} {
		must.Equal(t, fmt.Sprint(listDifferingLines(values)), want)
	}
}
