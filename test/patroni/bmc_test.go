//go:build integration

package patroni

import (
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
)

// TestBMCKillsItsHostOnly checks that the emulated BMC powers off an isolated host, and keeps
// running itself.
func TestBMCKillsItsHostOnly(t *testing.T) {
	l := lab.Open(t)
	victim := l.AddHost(t, "db1", 21)
	bmc := l.AddBMC(t, 1, victim)
	process := victim.MustStart(t, lab.Command{Argv: []string{"sleep", "1000"}})
	l.Isolate(t, victim)

	start := time.Now()
	bmc.Host.Run(t, "curl", "-sS", "-k", "-u", lab.BMCUser+":"+lab.BMCPassword, "-H", "Content-Type: application/json",
		"-d", `{"ResetType":"ForceOff"}`, bmc.URL+"/redfish/v1/Systems/1/Actions/ComputerSystem.Reset")
	bmc.WaitOff(t, waitTimeout, start)
	lab.WaitFor(t, waitTimeout, "the end of its process", process.Exited)
	if pids, err := bmc.Host.PIDs(); err != nil || len(pids) == 0 {
		t.Errorf("the BMC itself is dead: %v", err)
	}
}
