//go:build integration

package cephfence

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/ceph"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/storage/cephlab"
)

// fixture has three OSD hosts, a host for the other daemons, a witness, and the host to fence.
type fixture struct {
	*cephlab.Cluster
	lab                  *lab.Lab
	osds                 []*lab.Host
	control, witness, db *lab.Host
	config               ceph.Config
	writers              int
}

// newFixture starts the cluster. customize may change its options, whose last node is f.control.
func newFixture(t *testing.T, customize func(*fixture, *cephlab.Options)) *fixture {
	l := lab.Open(t)
	f := &fixture{lab: l, control: l.AddHost(t, "control", 4), witness: l.AddHost(t, "witness", 5)}
	f.db = l.AddHost(t, "db", 6)
	o := cephlab.Options{Admin: f.witness}
	for i := range 3 {
		f.osds = append(f.osds, l.AddHost(t, fmt.Sprint("store", i), i+1))
		o.Nodes = append(o.Nodes, cephlab.Node{Host: f.osds[i], OSDs: 1})
	}
	o.Nodes = append(o.Nodes, cephlab.Node{Host: f.control, Monitor: true, Manager: true, MDS: true})
	if customize != nil {
		customize(f, &o)
	}
	// The driver needs no manager module, and loading them takes much CPU time.
	o.Config += "\nmgr module path = " + t.TempDir()
	f.Cluster = cephlab.Start(t, l, o)
	f.CreatePool(t, "rbd")
	f.CreateImage(t, "rbd/disk")
	f.AddClient(t, "db", "mon", "profile rbd, allow r", "osd", "allow rwx", "mds", "allow rw")
	f.config = ceph.Config{
		FSID: f.FSID, Monitors: strings.Join(f.Monitors, ","),
		User: "quorate", Secret: f.AddClient(t, "quorate", readDocumentedCaps(t)...),
		Addresses: f.db.IP() + ", " + cephlab.IPv6(f.db), Clients: "db",
		CallTimeout: 20 * time.Second, // The test machine may be overloaded.
		Program:     []string{"ip", "netns", "exec", f.witness.Namespace(), "python3"}, Dial: f.witness.DialContext,
	}
	return f
}

// readDocumentedCaps returns the capabilities in the README of the driver.
func readDocumentedCaps(t *testing.T) (caps []string) {
	readme := lab.ReadFile(t, lab.ModuleRoot(t), "fencing/ceph/README.md")
	for _, match := range regexp.MustCompile(`(?m)^  (\w+) '(.*)'`).FindAllStringSubmatch(readme, -1) {
		caps = append(caps, match[1:]...)
	}
	return caps
}

func openDevice(t *testing.T, config ceph.Config) *ceph.Device {
	d := must.Get(ceph.New(config))(t)
	t.Cleanup(func() { _ = d.Close(context.Background()) })
	return d
}

// switchDevice repeats fencing.Off or fencing.On until it is confirmed, as a witness does.
func (f *fixture) switchDevice(
	t *testing.T, operation func(context.Context, fencing.Host, fencing.Timing) fencing.Result,
) {
	t.Helper()
	lab.Wait(t, cephlab.Timeout, "the confirmation", func(ctx context.Context) error {
		timing := fencing.Timing{OperationTimeout: cephlab.Timeout}
		result := operation(ctx, fencetest.NewHost(openDevice(t, f.config)), timing)
		must.Equal(t, strings.Contains(fmt.Sprintf("%+v", result), f.config.Secret), false, "the key is exposed")
		if result.Outcome != fencing.Confirmed {
			t.Log(result.Reason)
		}
		return lab.ErrorUnless(result.Outcome == fencing.Confirmed, result.Reason)
	})
}

// addEntries blocklists the host, and does not wait for a confirmation.
func (f *fixture) addEntries(t *testing.T) {
	t.Helper()
	lab.Wait(t, cephlab.Timeout, "the entries", openDevice(t, f.config).Off)
}

// expectUnconfirmed reads a device until it gives the reason. It fails the test at any Off reading.
func expectUnconfirmed(t *testing.T, config ceph.Config, reason string) {
	t.Helper()
	d := openDevice(t, config)
	lab.WaitText(t, cephlab.Timeout, func(ctx context.Context) (string, error) {
		reading, err := d.Read(ctx)
		if reading.State == fencing.PowerOff {
			t.Fatalf("the fence was confirmed, but want the reason %q", reason)
		}
		return reading.Raw, err
	}, reason)
}

// writer is a client on the host db that writes continuously.
type writer struct {
	*lab.Process
	f    *fixture
	kind string
}

func clientCommand(t *testing.T, args ...string) []string {
	return append([]string{"/usr/bin/python3", must.Get(filepath.Abs("testdata/client.py"))(t)}, args...)
}

// startWriter returns when the client has written successfully.
func (f *fixture) startWriter(t *testing.T, kind string) *writer {
	f.writers++
	w := &writer{f: f, kind: kind, Process: f.db.MustStart(t, lab.Command{
		Name: fmt.Sprint("writer", f.writers), Argv: clientCommand(t, "write", kind, "db"), Env: f.Env(),
	})}
	w.waitFor(t, "ok", time.Now())
	return w
}

// countSince returns the number of writes that started after a time and had the result.
func (w *writer) countSince(want string, since time.Time) (n int) {
	for line := range strings.Lines(w.Output()) {
		var result string
		var slot, started int64
		_, err := fmt.Sscan(line, &result, &slot, &started)
		if err == nil && result == want && started > since.UnixNano() {
			n++
		}
	}
	return n
}

func (w *writer) waitFor(t *testing.T, result string, since time.Time) {
	t.Helper()
	lab.WaitFor(t, cephlab.Timeout, "writes with the result "+result, func() bool {
		must.Equal(t, w.Exited(), false, "the writer has exited")
		return w.countSince(result, since) >= 5
	})
}

var (
	errAcknowledged = errors.New("a write that started after the confirmation was acknowledged")
	errDataChanged  = errors.New("the stored data changed after the confirmation")
)

// checkAcknowledgments returns an error if a write that started after the confirmation succeeded.
func (w *writer) checkAcknowledgments(confirmed time.Time) error {
	if w.countSince("ok", confirmed) > 0 {
		return errAcknowledged
	}
	return nil
}

// checkFenced is called right after a confirmation. It reads the data from another host before and
// after settle, which also detects a write that was in flight or was never acknowledged.
func (w *writer) checkFenced(t *testing.T, settle func()) error {
	confirmed := time.Now()
	read := clientCommand(t, "read", w.kind, "admin")
	before := must.Get(w.f.Exec(t.Context(), read...))(t)
	settle()
	var err error
	if must.Get(w.f.Exec(t.Context(), read...))(t) != before {
		err = errDataChanged
	}
	return errors.Join(err, w.checkAcknowledgments(confirmed))
}

// fenceAndVerify fences the host, calls heal, checks that no write lands, and unfences the host.
func (w *writer) fenceAndVerify(t *testing.T, heal func()) {
	t.Helper()
	started := time.Now()
	w.f.switchDevice(t, fencing.Off)
	t.Logf("confirmed after %v", time.Since(started).Round(100*time.Millisecond))
	must.NoError(t, w.checkFenced(t, func() {
		heal()
		w.waitFor(t, "rejected", time.Now())
	}))
	w.Kill()
	w.f.switchDevice(t, fencing.On)
}
