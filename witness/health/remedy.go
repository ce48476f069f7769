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
		return []api.Remedy{{Run: do}}
	}
	return []api.Remedy{{Text: do}}
}

// Awaken is the way back of witnesses that do not answer.
func Awaken(silent ...string) []api.Remedy {
	var out []api.Remedy
	for _, name := range silent {
		out = append(out, api.Remedy{Text: "if the machine of " + name + " runs:", On: name, Run: "systemctl restart witnessd"},
			api.Remedy{Text: "if it stops again, this says why:", On: name, Run: "witnessctl doctor"})
	}
	return out
}

// Promotion gives a witness its vote.
func Promotion(name string) api.Remedy {
	return api.Remedy{Text: "when " + name + " has the log:", Run: "witnessctl member promote " + name}
}

// SecondPerson is for a request that waits for a second person.
func SecondPerson(request uint64) []api.Remedy {
	return []api.Remedy{{Text: "somebody else agrees, or denies it:", Run: fmt.Sprintf("witnessctl fence approve %d --reason 'I have seen it too'", request)}}
}

// Told words the steps on one line, for alerts and for programs.
func Told(steps []api.Remedy) string {
	var out []string
	for i := range steps[:min(len(steps), maxTold)] {
		text := steps[i].Text
		if steps[i].Run != "" {
			text += " `" + steps[i].Run + "`" + on(steps[i].On)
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
	applianceLog     = "its screen says more, and so does the server of its setting `syslog`"
	applianceRestart = "switch NAME off by its power button, and on again"
)

// shellless has, for steps that need a shell, what the owner of an appliance does instead. The first
// row counts whose words are in the text or the command. TEXT is the text of the step, NAME the witness.
var shellless = []struct{ words, text, run string }{
	{"witnessd recover", "TEXT put a file recover.yaml on its partition QUORATE (docs/backup.md), and start it", ""},
	{"witnessd confirm-move", "TEXT put a file confirm-move.yaml with the line `witness: NAME` on its partition QUORATE, and start it", ""},
	{"witnessd.yaml", "TEXT put that file into a folder quorate on the partition QUORATE of NAME (docs/appliance.md), and start it", ""},
	{"install ", "bring the newest version to NAME; new functions wait for the last witness:", "witnessctl upgrade --image FILE NAME"},
	{"systemctl restart", "TEXT " + applianceRestart, ""},
	{"systemctl disable", "TEXT switch NAME off by its power button", ""},
	{"timedatectl", "give NAME a time server that it reaches:", "witnessctl appliance set NAME ntp=SERVER"},
	{"du -x", "let the witnesses keep fewer backups (backup.keep); if that makes no room on NAME, replace it by a new one:", "witnessctl member invite"},
	{"dmesg", "replace the disk of NAME; " + applianceLog, ""},
	{"its peer port", "let the other witnesses through to the peer port of NAME: a firewall on the way, or the network, keeps them out", ""},
	{"ss -tn", "keep them out by a firewall in front of NAME", ""},
	{"ss -l", "NAME is an appliance, which runs no other service: look at the other witnesses", ""},
	{"nft ", "NAME is an appliance, which opens the ports of its witness and no others: look at the other witnesses", ""},
	{"", "nobody can log in to NAME: " + applianceLog, ""},
}

// ForAppliances returns steps in which nobody is sent to a shell on one of these witnesses: they have none.
func ForAppliances(steps []api.Remedy, appliances []string) []api.Remedy {
	out := slices.Clone(steps)
	for i, step := range steps {
		if step.Run == "" || !slices.Contains(appliances, step.On) {
			continue
		}
		fill := strings.NewReplacer("TEXT", step.Text, "NAME", step.On).Replace
		for _, row := range shellless {
			if strings.Contains(step.Text+" "+step.Run, row.words) {
				out[i] = api.Remedy{Text: fill(row.text), Run: fill(row.run)}
				break
			}
		}
	}
	return out
}
