package agent_test

import (
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/agent"
)

func TestAllFaultsAtOnce(t *testing.T) {
	_, err := agent.Parse([]byte(`
witneses: [https://w]
reset: halt
watchdog: /tmp/dog
leases:
  - {name: ../up, member: a, script: {command: [/bin/true]}}
  - {name: one, scrip: {}}
  - {name: one, member: a, script: {comand: [/bin/true]}}
  - {name: two, member: a, script: {command: [relative]}, hooks: {up: x}}
  -
`))
	if err == nil {
		t.Fatal("no fault is found")
	}
	must.NoError(t, lab.Has(err.Error(), "line 2: there is no setting witneses", `reset: "halt"`, `watchdog: "/tmp/dog"`, "lease ../up: name:",
		"lease one: member:", "no setting or driver scrip", "needs exactly one of", "lease one: name:", "lease one: script: there is no setting comand",
		"lease two: script: command: needs a program by its whole path", "there is no setting up", "lease 5: name:"))
}

func TestConfigurationOfThePage(t *testing.T) {
	must.Get(agent.Parse([]byte(lab.PageBlock(t, "agent.md", "## A service", "yaml"))))(t)
}
