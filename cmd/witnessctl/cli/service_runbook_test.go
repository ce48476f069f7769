package cli

import (
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// TestRunbookCommandsAreValid parses the witnessctl commands in a runbook with all kinds of
// clusters. test/services/runbook runs the commands for Patroni and lease clusters.
func TestRunbookCommandsAreValid(t *testing.T) {
	fx := newFixture(t)
	must.Contain(t, fx.runCommand("apply -f testdata/runbook.yaml"), "applied:")
	markdown := fx.runCommand("service runbook shop")
	must.Contain(t, markdown,
		"witnessctl plan run pair --failover --to n2 ", "witnessctl fence off m3 --override fence.primary ",
		"witnessctl switchover triple --to m1 ", "witnessctl fence confirm-off n1 ",
		"witnessctl plan run move --to -west ", "witnessctl cluster show -- --yes\n")
	for _, match := range regexp.MustCompile(`(?m)^witnessctl (.*)$`).FindAllStringSubmatch(markdown, -1) {
		a := &app{}
		c, args, err := newRoot(a).Find(splitWords(match[1]))
		if err == nil {
			err = c.ParseFlags(args)
		}
		if err == nil {
			err = c.ValidateArgs(c.Flags().Args())
		}
		lacksReason := c.Flags().Lookup("reason") != nil && a.reason == ""
		isNameReadAsFlag := c.Flags().Changed("yes") || c.Flags().Changed("dry-run")
		if err != nil || lacksReason || isNameReadAsFlag {
			t.Errorf("%s: error %v, no reason %t, name read as a flag %t", match[0], err, lacksReason, isNameReadAsFlag)
		}
	}
}

func TestRunbookFormatsAndSignOff(t *testing.T) {
	fx := newFixture(t)
	fx.runCommand("apply -f testdata/services.yaml")
	_, signOff, _ := strings.Cut(fx.runCommand("service runbook checkout"), "witnessctl service sign-off")
	signOff, _, _ = strings.Cut(signOff, "\n")
	must.Contain(t, fx.runCommand("service sign-off checkout 0 --reason guessed"), "is not the current one")
	must.Contain(t, fx.runCommand("service sign-off"+signOff+" --by anna"),
		"of the runbook for service checkout is signed off")
	must.Contain(t, fx.runCommand("service runbook checkout --format html"), "<!DOCTYPE html>", "signed off by anna")
	must.Contain(t, fx.runCommand("service runbook checkout -o json"), `"status": "current"`)
	must.Contain(t, fx.runCommand("service runbook checkout --format pdf"), "Use markdown or html")
	must.Contain(t, fx.runCommand("service runbook checkout --format html -o json"), "cannot be combined")
}
