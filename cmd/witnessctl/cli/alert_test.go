package cli

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
)

func TestAlertShowMarksClearedConditions(t *testing.T) {
	var out strings.Builder
	writeAlert(&out, &api.AlertBody{
		Cleared: []string{"cluster/cache"},
		Alert: &api.Alert{Conditions: []api.Condition{
			{Subject: "cluster/cache", Text: "no replica", NextSteps: []api.Remedy{{Text: "power db2 on"}}},
			{Subject: "witnesses", Text: "w2 is down", NextSteps: []api.Remedy{{Text: "then start w2"}}},
		}},
	})
	must.Contain(t, out.String(), "\n[cleared] no replica", "\nw2 is down", "start w2")
	must.Equal(t, strings.Contains(out.String(), "db2"), false, out.String())
}
