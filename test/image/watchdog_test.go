//go:build integration

package image

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/image"
	"github.com/quorate/quorate/test/must"
)

// TestWatchdog breaks machines in the ways in which a watchdog has to help, and leaves
// others alone for the same time.
func TestWatchdog(t *testing.T) {
	needFull(t, true, "`make image-test` runs this one: it starts six machines")
	const (
		patience = time.Minute
		dog      = 30 * time.Second
		starts   = "quorate v9.1.0 is starting"
		votes    = "this witness is now the Raft leader"
	)
	a := withInjector(t)
	without := new(*a)
	without.KernelArgs = "module_blacklist=i6300esb,iTCO_wdt,softdog"
	for _, tc := range []struct {
		name  string
		image *image.Appliance
		try   func(*testing.T, *victim)
	}{
		{"the witness is stopped", a, func(t *testing.T, v *victim) {
			v.order("stop")
			v.says("killed because it stopped reporting that it is healthy")
			v.says(votes)
			v.started(t, 1)
		}},
		{blockedLoop, a, func(t *testing.T, v *victim) {
			v.order("block")
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			if _, err := v.ask(ctx, v.who, "PUT", "/v1/config?by=test", "sites: [{name: s}]"); err == nil {
				t.Error("the loop is not blocked")
			}
			v.says("killed because it stopped reporting that it is healthy") // and is blocked again as soon as it is back
			v.says(starts)
			v.says("the witness was unhealthy (1 in a row). The timeout before the next reboot is 2m0s")
			v.says(votes)
			v.endedBy(t, "watchdog")
			if machine := v.get("/v1/hardware"); !strings.Contains(machine, "unhealthy (1 in a row)") {
				t.Errorf("nobody hears why the machine was started again: %s", machine)
			}
		}},
		{"the disk is frozen", a, func(t *testing.T, v *victim) {
			v.freezeDisk()
			v.says("the witness has not recovered") // nothing ends a process that waits for its disk
			v.says(starts)
			v.says(votes)
			v.endedBy(t, "watchdog")
		}},
		{"all processes are frozen", a, func(t *testing.T, v *victim) {
			v.order("freeze")
			v.says(starts)
			v.says(votes)
			v.endedBy(t, "watchdog")
		}},
		{"all is well", a, func(t *testing.T, v *victim) {
			v.silent(patience + 2*dog)
			v.started(t, 1)
			v.endedBy(t, "orderly")
		}},
		{"there is no watchdog", without, func(t *testing.T, v *victim) {
			if status := v.get("/v1/status"); !strings.Contains(status, "no watchdog armed") {
				t.Errorf("status: %s", status)
			}
			v.order("freeze")
			v.silent(patience + 2*dog)
			v.order("thaw")
			v.started(t, 1)
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if *arch != "amd64" && tc.name != blockedLoop {
				t.Skip("one case is enough to see that the watchdog of this architecture works")
			}
			t.Parallel()
			v := newVictim(t, tc.image, patience)
			v.says(votes)
			v.get("/v1/status")
			began := time.Now()
			tc.try(t, v)
			t.Logf("%.0f s", time.Since(began).Seconds())
		})
	}
}

// blockedLoop is the case that goes through everything: the witness is ended, and ended
// again, until the watchdog starts the machine.
const blockedLoop = "the loop of Raft is blocked"

// victim is a machine with a fault injector in it.
type victim struct {
	*vm
	who          *tls.Config
	orders, qemu string // sockets
}

func newVictim(t *testing.T, a *image.Appliance, patience time.Duration) *victim {
	t.Helper()
	dir := socketDir(t)
	disk, client := flashWitness(t, a, settingsFile(fmt.Sprintf("unhealthy_timeout: %s\n", patience)))
	v := &victim{who: identity(t, client), orders: filepath.Join(dir, "orders"), qemu: filepath.Join(dir, "qemu")}
	port := []string{"-serial", "unix:" + v.orders + ",server=on,wait=off"}
	if *arch == "arm64" { // whose board has one serial port only
		port = []string{"-chardev", "socket,id=orders,server=on,wait=off,path=" + v.orders, "-device", "pci-serial,chardev=orders"}
	}
	v.vm = start(t, disk, slirp, append(port, "-qmp", "unix:"+v.qemu+",server=on,wait=off")...)
	return v
}

// get asks the API, which knows nobody in the first moments of a cluster.
func (v *victim) get(path string) (answer string) {
	v.t.Helper()
	until(v.t, time.Minute, "an answer", func(ctx context.Context) (err error) {
		answer, err = v.ask(ctx, v.who, "GET", path, "")
		return err
	})
	return answer
}

// order tells the fault injector what to do.
func (v *victim) order(what string) {
	v.t.Helper()
	c, err := net.Dial("unix", v.orders)
	if err == nil {
		_, err = fmt.Fprintln(c, what)
		err = errors.Join(err, c.Close())
	}
	must.NoError(v.t, err)
	v.says("faultinjector: " + what + ": <nil>")
}

// freezeDisk lets the disk answer nothing until the machine is reset, as a card does
// whose controller hangs.
func (v *victim) freezeDisk() {
	v.t.Helper()
	c := dialQMP(v.t, v.qemu)
	limit := func(rate int) error {
		_, err := fmt.Fprintf(c, `{"execute":"block_set_io_throttle","arguments":{"device":"virtio0","bps":%d,"bps_rd":0,"bps_wr":0,"iops":0,"iops_rd":0,"iops_wr":0}}`, rate)
		return err
	}
	must.NoError(v.t, limit(1))
	go func() {
		for in := json.NewDecoder(c); ; {
			var m struct {
				Event string
				Error json.RawMessage
			}
			if in.Decode(&m) != nil {
				return // the machine is off
			}
			if m.Error != nil {
				v.t.Errorf("QEMU: %s", m.Error)
			}
			if m.Event == "RESET" {
				_ = limit(0) // or the machine does not start, which is seen
			}
		}
	}()
}

// silent fails if the machine starts again within a time.
func (v *victim) silent(d time.Duration) {
	v.t.Helper()
	select {
	case <-time.After(d):
	case <-v.ended:
		v.t.Fatal("the machine is off")
	}
}

// started says how often the machine has started.
func (v *victim) started(t *testing.T, want int) {
	t.Helper()
	got := 0
	for _, line := range v.console() {
		if strings.Contains(line, "quorate v9.1.0 is starting") {
			got++
		}
	}
	if got != want {
		t.Errorf("the machine has started %d times, not %d", got, want)
	}
	v.get("/v1/status")
}

// endedBy checks how the witness says that its last run has ended.
func (v *victim) endedBy(t *testing.T, want string) {
	t.Helper()
	var got struct {
		End string `json:"last_shutdown"`
	}
	if err := json.Unmarshal([]byte(v.get("/v1/hardware")), &got); err != nil || got.End != want {
		t.Errorf("the last end was %q, not %q: %v", got.End, want, err)
	}
}

// withInjector is an appliance with a fault injector, and a witness that stands still in the middle of Raft's loop
// as soon as the injector wants it.
func withInjector(t *testing.T) *image.Appliance {
	t.Helper()
	const file, place = "../../witness/consensus/store.go", "func (l *watchedLog) StoreLogs(es []*raft.Log) error {\n"
	change := overlay(t, file, "import (", "import blocking \"os\"\nimport (", place, place+`if _, err := blocking.Stat("/run/blocked"); err == nil { select {} };`)
	a := appliance(t, "v9.1.0")
	a.Programs = append(a.Programs, executable("/bin/witness-init", a.Programs[0].Data))
	a.Programs[0].Data, a.Programs[1].Data = program(t, a.Version, "./faultinjector"), program(t, a.Version, "-overlay", change, "../../cmd/witnessd")
	return a
}
