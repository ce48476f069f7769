//go:build integration

package agents

import (
	"encoding/xml"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/fencing/agent"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/manifest"
)

type parameter struct {
	Name        string `xml:"name,attr"`
	Description string `xml:"shortdesc"`
}

// readParameters returns the options that an installed fence agent lists in its metadata.
func readParameters(t *testing.T, name string) []parameter {
	t.Helper()
	path := filepath.Join(agent.DefaultDir, name)
	raw := must.Get(exec.CommandContext(t.Context(), path, "-o", "metadata").Output())(t)
	var metadata struct {
		Parameters []parameter `xml:"parameters>parameter"`
	}
	must.NoError(t, xml.Unmarshal(raw, &metadata))
	return metadata.Parameters
}

// TestGuideUsesExistingOptions checks the example of docs/guides/fence-agents.md against the
// metadata of the installed agents.
func TestGuideUsesExistingOptions(t *testing.T) {
	example := manifest.Read(manifest.Source{Raw: []byte(lab.ReadExample(t, "fence-agents/quorate.yaml"))})
	must.Equal(t, len(example.Config.Devices), 3, "as the number of devices")
	for _, device := range example.Config.Devices {
		must.Get(agent.Open(device.Settings))(t)
		known := lab.Map(readParameters(t, device.Settings["agent"]), func(p parameter) string { return p.Name })
		for setting := range device.Settings {
			option, isOption := strings.CutPrefix(setting, "option.")
			if (isOption || setting == "plug") && !slices.Contains(known, option) {
				t.Errorf("%s has no option %s", device.Settings["agent"], option)
			}
		}
	}
}

// TestInstalledAgentsHaveNoUnreviewedOptions finds the options of all supported agents whose
// description mentions a program or a file. The driver must reject each of them, unless it was
// reviewed and found harmless.
func TestInstalledAgentsHaveNoUnreviewedOptions(t *testing.T) {
	if os.Getenv("QUORATE_FULL") != "1" {
		t.Skip("a long test: set QUORATE_FULL=1")
	}
	suspicious := regexp.MustCompile(
		`(?i)\b(binary|script|execute|run|path|file|directory|options|debug(ging)?|cookies)\b`)
	harmless := []string{
		"api_path", "suborg", // These are parts of a URL.
		"identity_file", "cacert", "tlscacert", "tlscert", "tlskey", // These files are only read.
		"disable_timeout", "tenantId", // These descriptions use the words in another sense.
	}
	rejected := 0
	for _, path := range must.Get(filepath.Glob(filepath.Join(agent.DefaultDir, "fence_*")))(t) {
		name := filepath.Base(path)
		if _, err := agent.Open(map[string]string{"agent": name}); err != nil {
			continue // The driver does not run this agent.
		}
		for _, p := range readParameters(t, name) {
			if !suspicious.MatchString(p.Description) || slices.Contains(harmless, p.Name) {
				continue
			}
			if _, err := agent.Open(map[string]string{"agent": name, "option." + p.Name: "x"}); err == nil {
				t.Errorf("the driver accepts the option %s of %s: %s", p.Name, name, p.Description)
			} else {
				rejected++
			}
		}
	}
	if rejected == 0 {
		t.Error("no option was rejected, so the test has not read any metadata")
	}
}
