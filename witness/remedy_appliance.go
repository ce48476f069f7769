package witness

import (
	"slices"
	"strings"
)

const (
	applianceLog     = "its screen says more, and so does the server of its setting `syslog`"
	applianceRestart = "switch NAME off by its power button, and on again"
)

// shellless has, for steps that need a shell, what the owner of an appliance does instead. The first
// row counts whose words are in the text or the command. TEXT is the text of the step, NAME the witness.
var shellless = []struct{ words, text, run string }{
	{"witnessd recover", "TEXT put a file recover.yaml on its partition QUORATE (docs/backup.md), and start it", ""},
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
func ForAppliances(steps []Remedy, appliances []string) []Remedy {
	out := slices.Clone(steps)
	for i, step := range steps {
		if step.Run == "" || !slices.Contains(appliances, step.On) {
			continue
		}
		fill := strings.NewReplacer("TEXT", step.Text, "NAME", step.On).Replace
		for _, row := range shellless {
			if strings.Contains(step.Text+" "+step.Run, row.words) {
				out[i] = Remedy{Text: fill(row.text), Run: fill(row.run)}
				break
			}
		}
	}
	return out
}
