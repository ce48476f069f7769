package pairs

import (
	"context"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// WaitReady waits until a member of the named lease cluster is ready, which means that it serves as
// the primary or could take over.
func WaitReady(t testing.TB, w *lab.WitnessCluster, lease, member string) {
	t.Helper()
	lab.Wait(t, lab.DefaultTimeout, member+" to be ready", func(ctx context.Context) error {
		var body struct{ Cluster View }
		if err := w.Get(ctx, "/v1/clusters/"+lease, &body); err != nil {
			return err
		}
		for _, m := range body.Cluster.Members {
			if m.Name == member && m.Ready {
				return nil
			}
		}
		return lab.ErrorUnless(false, body.Cluster)
	})
}

// SignalAgent sends a signal to `witness-agent run` on a booted host. [lab.Process] cannot do this,
// because on such a host it refers to the wrapper that entered the host.
func SignalAgent(t testing.TB, h *lab.Host, s syscall.Signal) {
	t.Helper()
	for _, pid := range must.Get(h.PIDs())(t) {
		argv, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		if strings.HasPrefix(string(argv), "witness-agent\x00run\x00") {
			must.NoError(t, syscall.Kill(pid, s))
			return
		}
	}
	t.Fatal("no agent runs on " + h.Name())
}
