package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness/api"
)

// remedy is a single step: a command of witnessctl, or a deed.
func remedy(do string) []api.Remedy {
	switch {
	case do == "":
		return nil
	case strings.HasPrefix(do, "witnessctl "):
		return []api.Remedy{{Command: do}}
	}
	return []api.Remedy{{Text: do}}
}

// UnreachableWitnessSteps is the way back of witnesses that do not answer.
func UnreachableWitnessSteps(silent ...string) []api.Remedy {
	var out []api.Remedy
	for _, name := range silent {
		out = append(out,
			api.Remedy{Text: "if the machine of " + name + " is running, restart the witness:", Host: name, Command: "systemctl restart witnessd"},
			api.Remedy{Text: "if the witness stops again, find the cause:", Host: name, Command: "witnessctl doctor"})
	}
	return out
}

// PromoteWitnessStep gives a witness its vote.
func PromoteWitnessStep(name string) api.Remedy {
	return api.Remedy{
		Text:    "when " + name + " has caught up with the Raft log, make it a voter:",
		Command: "witnessctl witness promote " + name,
	}
}

// ApprovalSteps is for a request that waits for a second person.
func ApprovalSteps(request uint64) []api.Remedy {
	return []api.Remedy{{
		Text:    "a second user must approve or deny the request:",
		Command: fmt.Sprintf("witnessctl fence approve %d --reason 'verified independently'", request),
	}}
}

// FormatSteps words the steps on one line, for alerts and for programs.
func FormatSteps(steps []api.Remedy) string {
	var out []string
	for i := range steps[:min(len(steps), maxTold)] {
		text := steps[i].Text
		if steps[i].Command != "" {
			text += " `" + steps[i].Command + "`" + on(steps[i].Host)
		}
		out = append(out, strings.TrimSpace(text))
	}
	return strings.Join(out, "; ")
}

const maxTold = 3

func on(host string) string {
	if host == "" {
		return ""
	}
	return " on " + host
}

const (
	applianceLog     = "check its console or its `syslog` server for details"
	applianceRestart = "power-cycle NAME with its power button"
)

// shellless has, for steps that need a shell, what the owner of an appliance does instead. The first
// row counts whose words are in the text or the command. TEXT is the text of the step, NAME the witness.
var shellless = []struct{ words, text, run string }{
	{
		"witnessd recover",
		"TEXT put a recover.yaml file on its QUORATE partition (docs/guides/backup.md), and start the appliance", "",
	},
	{
		"witnessd confirm-move",
		"TEXT put a confirm-move.yaml file with the line `witness: NAME` on its QUORATE partition, and start the appliance",
		"",
	},
	{
		"witnessd.yaml",
		"TEXT put that file in the directory quorate on the QUORATE partition of NAME (docs/guides/appliance.md), and start the appliance",
		"",
	},
	{
		"install ", "upgrade NAME to the latest version. New features stay disabled until every witness is upgraded:",
		"witnessctl appliance upgrade --image FILE NAME",
	},
	{"systemctl restart", "TEXT " + applianceRestart, ""},
	{"systemctl disable", "TEXT power NAME off with its power button", ""},
	{"timedatectl", "configure an NTP server that NAME can reach:", "witnessctl appliance set NAME ntp=SERVER"},
	{
		"du -x",
		"keep fewer backups (backup.keep). If that does not free enough space on NAME, replace it with a new witness:",
		"witnessctl witness invite",
	},
	{"dmesg", "replace the disk of NAME, and " + applianceLog, ""},
	{"its peer port", "allow the other witnesses to reach the peer port of NAME. A firewall or the network is blocking them", ""},
	{"ss -tn", "block those clients with a firewall in front of NAME", ""},
	{"ss -l", "check the other witnesses. NAME is an appliance and runs no other service", ""},
	{"nft ", "check the other witnesses. NAME is an appliance and opens only the ports of the witness", ""},
	{"", "NAME is an appliance and has no shell, so " + applianceLog, ""},
}

// AdaptForAppliances returns steps in which nobody is sent to a shell on one of these witnesses: they have none.
func AdaptForAppliances(steps []api.Remedy, appliances []string) []api.Remedy {
	out := slices.Clone(steps)
	for i, step := range steps {
		if step.Command == "" || !slices.Contains(appliances, step.Host) {
			continue
		}
		fill := strings.NewReplacer("TEXT", step.Text, "NAME", step.Host).Replace
		for _, row := range shellless {
			if strings.Contains(step.Text+" "+step.Command, row.words) {
				out[i] = api.Remedy{Text: fill(row.text), Command: fill(row.run)}
				break
			}
		}
	}
	return out
}
