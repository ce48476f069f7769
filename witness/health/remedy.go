package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness/api"
)

// parseNextStep converts a string to a list with one step. A string that starts with "witnessctl "
// becomes a command, and any other becomes a manual action. An empty string gives nil.
func parseNextStep(nextStep string) []api.Remedy {
	switch {
	case nextStep == "":
		return nil
	case strings.HasPrefix(nextStep, "witnessctl "):
		return []api.Remedy{{Command: nextStep}}
	}
	return []api.Remedy{{Text: nextStep}}
}

// UnreachableWitnessSteps returns the steps that restart and diagnose each of the named witnesses,
// which do not respond.
func UnreachableWitnessSteps(names ...string) []api.Remedy {
	var out []api.Remedy
	for _, name := range names {
		out = append(out,
			api.Remedy{
				Text:    "if the machine of " + name + " is running, restart the witness:",
				Host:    name,
				Command: "systemctl restart witnessd",
			},
			api.Remedy{Text: "if the witness stops again, find the cause:", Host: name, Command: "witnessctl doctor"})
	}
	return out
}

// PromoteWitnessStep returns the step that makes the named witness a Raft voter.
func PromoteWitnessStep(name string) api.Remedy {
	return api.Remedy{
		Text:    "when " + name + " has caught up with the Raft log, make it a voter:",
		Command: "witnessctl witness promote " + name,
	}
}

// ApprovalSteps returns the steps for the request with this ID, which is waiting for approval by a
// second user.
func ApprovalSteps(request uint64) []api.Remedy {
	return []api.Remedy{{
		Text:    "a second user must approve or deny the request. To approve:",
		Command: fmt.Sprintf("witnessctl fence approve %d --reason 'verified independently'", request),
	}}
}

// FormatSteps formats the first three steps on one line, for alerts and for clients that need plain
// text.
func FormatSteps(steps []api.Remedy) string {
	var out []string
	for i := range steps[:min(len(steps), maxFormattedSteps)] {
		text := steps[i].Text
		if steps[i].Command != "" {
			text += " `" + steps[i].Command + "`" + formatHostSuffix(steps[i].Host)
		}
		out = append(out, strings.TrimSpace(text))
	}
	return strings.Join(out, "; ")
}

// maxFormattedSteps is the maximum number of steps that [FormatSteps] includes.
const maxFormattedSteps = 3

// formatHostSuffix returns the text that tells the operator where to run a command, or "" if host
// is empty.
func formatHostSuffix(host string) string {
	if host == "" {
		return ""
	}
	return " on " + host
}

const (
	applianceLog     = "check its console or its `syslog` server for details"
	applianceRestart = "power-cycle NAME with its power button"
)

// applianceAlternatives lists what the operator of an appliance does instead of a step that needs a
// shell. The first entry whose match occurs in the text or command of the step applies, and the
// last entry matches every step. In text and command, TEXT stands for the text of the original
// step, SENTENCE for that text with a period in place of its final colon, and NAME for the name of
// the witness.
var applianceAlternatives = []struct{ match, text, command string }{
	{
		"witnessd recover",
		"SENTENCE On an appliance, put a recover.yaml file on the QUORATE partition and start the appliance. " +
			"The recovery runs at boot (docs/guides/backup.md)", "",
	},
	{
		"witnessd confirm-move",
		"SENTENCE Power the appliance off. Put a confirm-move.yaml file with the line `witness: NAME` on its " +
			"QUORATE partition. " +
			"Then start the appliance",
		"",
	},
	{
		"witnessd.yaml",
		"SENTENCE NAME is an appliance, so make the change as follows. Power NAME off, put the edited witnessd.yaml " +
			"in the `quorate` directory on its QUORATE partition, and power it on again " +
			"(docs/guides/appliance.md)",
		"",
	},
	{
		"install ", "upgrade NAME to the latest version. New features stay disabled until every witness is upgraded:",
		"witnessctl appliance upgrade --image FILE NAME",
	},
	{"systemctl restart", "TEXT " + applianceRestart, ""},
	{"systemctl disable", "TEXT use the power button of NAME", ""},
	{"timedatectl", "configure an NTP server that NAME can reach:", "witnessctl appliance set NAME ntp=SERVER"},
	{
		"du -x",
		"lower `backup.keep` to keep fewer backups. If the disk of NAME stays full, replace NAME. To invite a new " +
			"witness, run:",
		"witnessctl witness invite",
	},
	{"dmesg", "replace the disk of NAME, and " + applianceLog, ""},
	{
		"its peer port",
		"check the firewall and the network. The other witnesses must be able to reach the peer port of NAME",
		"",
	},
	{"ss -tn", "block the sources of the unauthenticated connections with a firewall in front of NAME", ""},
	{"ss -l", "compare the settings of NAME with those of the other witnesses. NAME is an appliance, so only its " +
		"built-in services can open a port", ""},
	{"nft ", "look for unwanted firewall changes on the other witnesses. NAME is an appliance and sets its own rules " +
		"automatically", ""},
	{"", "NAME is an appliance and has no shell, so " + applianceLog, ""},
}

// AdaptForAppliances returns a copy of steps in which each command that would run on one of the
// named appliances is replaced by an alternative, because an appliance has no shell.
func AdaptForAppliances(steps []api.Remedy, appliances []string) []api.Remedy {
	out := slices.Clone(steps)
	for i, step := range steps {
		if step.Command == "" || !slices.Contains(appliances, step.Host) {
			continue
		}
		placeholders := strings.NewReplacer("TEXT", step.Text, "NAME", step.Host,
			"SENTENCE", strings.TrimSuffix(step.Text, ":")+".")
		for _, alternative := range applianceAlternatives {
			if strings.Contains(step.Text+" "+step.Command, alternative.match) {
				out[i] = api.Remedy{
					Text:    placeholders.Replace(alternative.text),
					Command: placeholders.Replace(alternative.command),
				}
				break
			}
		}
	}
	return out
}
