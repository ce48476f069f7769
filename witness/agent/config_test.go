package agent_test

import (
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/agent"
)

func TestParseConfigReturnsAllErrors(t *testing.T) {
	_, err := agent.ParseConfig([]byte(`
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
	must.NoError(t,
		lab.CheckContains(err.Error(), "line 2: unknown setting witneses", "reset: the value must be `sysrq` or `none`",
			`watchdog: the value must be a device such as /dev/watchdog0, not "/tmp/dog"`, "lease ../up: name:",
			"lease one: the setting `member`",
			"unknown setting or driver scrip", "must have exactly one of", "lease one: name:",
			"lease one: script: unknown setting comand",
			"lease two: script: command: must start with the absolute path of a program", "unknown setting up",
			"lease 5: name:"))
}

func TestDocumentedConfigIsValid(t *testing.T) {
	must.Get(agent.ParseConfig([]byte(lab.ReadExample(t, "custom-services/agent.yaml"))))(t)
}
