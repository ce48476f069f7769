package doctor

import (
	"bytes"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/hw/supervise"
	"github.com/quorate/quorate/test/must"
)

func TestCheckVMGeneration(t *testing.T) {
	cpu, id := &fstest.MapFile{Data: []byte("flags : fpu hypervisor")}, hw.VMGenerationIDFile[1:]
	for name, c := range map[string]struct {
		files  fstest.MapFS
		ignore bool
		want   string
	}{
		"metal":      {nil, false, "[]"},
		"none":       {fstest.MapFS{"proc/cpuinfo": cpu}, false, "has no VM generation ID"},
		"ignored":    {fstest.MapFS{"proc/cpuinfo": cpu}, true, "[]"},
		"unreadable": {fstest.MapFS{"proc/cpuinfo": cpu, id: {}}, false, "cannot read the VM generation ID"},
		"there":      {fstest.MapFS{"proc/cpuinfo": cpu, id: {Data: make([]byte, 4096)}}, false, "[]"},
	} {
		dir := t.TempDir()
		must.NoError(t, os.CopyFS(dir, c.files))
		got := CheckVMGeneration(supervise.Config{Root: hw.Root(dir), IgnoreVMGenerationID: c.ignore})
		if (len(got) == 0) != (c.want == "[]") || !strings.Contains(fmt.Sprint(got), c.want) {
			t.Errorf("%s: %v, want %s", name, got, c.want)
		}
	}
}

func TestSystemdUnitGrantsVMGenerationFile(t *testing.T) {
	unit, err := os.ReadFile("../../image/package/witnessd.service")
	if err != nil || !strings.Contains(string(unit), "quorate "+hw.VMGenerationIDFile) {
		t.Errorf("the unit does not give %s to the witness: %v", hw.VMGenerationIDFile, err)
	}
}

func TestDoctorsChecksAreDocumented(t *testing.T) {
	page := must.ReadFile(t, "../../docs/reference/health.md")
	for _, want := range []string{formatCheckTable(MachineChecks), formatCheckTable(WitnessChecks)} {
		if !strings.Contains(string(page), want) {
			t.Errorf("docs/reference/health.md lacks this table:\n%s", want)
		}
	}
}

// The doctor must try the configured scheme first. A plaintext request to a TLS port would appear
// in the log as a refused login.
func TestIsWitnessRunningTriesConfiguredSchemeFirst(t *testing.T) {
	var errorLog bytes.Buffer
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Quorate-Node", "w1")
	}))
	server.Config.ErrorLog = log.New(&errorLog, "", 0)
	server.StartTLS()
	ok := IsWitnessRunning(t.Context(), "w1", "https://", server.Listener.Addr().String())
	server.Close() // Close waits for the connections, and therefore for their log messages.
	if !ok || errorLog.Len() > 0 {
		t.Errorf("it answers: %v; the witness logs %q", ok, &errorLog)
	}
}

// formatCheckTable returns the Markdown table of checks that docs/reference/health.md must contain.
func formatCheckTable[S any](table []Check[S]) string {
	out := "| Check | What it verifies |\n|---|---|\n"
	for _, c := range table {
		out += fmt.Sprintf("| `%s` | %s |\n", c.ID, c.Description)
	}
	return out
}
