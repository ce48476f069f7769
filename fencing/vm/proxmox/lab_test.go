//go:build integration && vmclients

package proxmox

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/vm"
	"github.com/quorate/quorate/fencing/vm/proxmox/fakeproxmox"
	"github.com/quorate/quorate/fencing/vm/vmtest"
	"github.com/quorate/quorate/test/must"
)

const (
	testVMID = 101
	testUUID = "5c1f0a52-7e0b-4c55-9a41-0d6f3b8e2a17"
)

// lab connects the driver to a fake cluster with one VM, in memory and without TLS.
type lab struct {
	cluster  *fakeproxmox.Cluster
	vm       *fakeproxmox.VM
	listener *vmtest.Listener
	server   *http.Server

	// urls lists the nodes that the devices use, and token is their secret.
	urls  []string
	token string
	// beforeRequest may fail a request by returning a nonzero HTTP status.
	beforeRequest func(*http.Request) int
	// rewrite changes the responses. Hiding a fact has the same effect as a driver that ignores it.
	rewrite *strings.Replacer

	devices  []*Device
	handlers sync.WaitGroup
}

func newLab(options fakeproxmox.Options, guest fakeproxmox.VMOptions) *lab {
	if options.Nodes == nil {
		options.Name, options.Nodes = "lab", []string{"pve1", "pve2", "pve3"}
	}
	guest.ID = testVMID
	guest.Name, guest.UUID, guest.Node = "db1", testUUID, "pve1"
	l := &lab{
		cluster: fakeproxmox.New(options), listener: vmtest.NewListener(),
		urls: options.Nodes, token: fakeproxmox.Token,
	}
	l.vm = l.cluster.AddVM(guest)
	l.server = &http.Server{Handler: l}
	go l.server.Serve(l.listener)
	return l
}

func (l *lab) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	l.handlers.Add(1)
	defer l.handlers.Done()
	if l.beforeRequest != nil {
		if status := l.beforeRequest(r); status != 0 {
			w.WriteHeader(status)
			return
		}
	}
	if l.rewrite == nil {
		l.cluster.Handler(r.Host).ServeHTTP(w, r)
		return
	}
	recorder := httptest.NewRecorder()
	l.cluster.Handler(r.Host).ServeHTTP(recorder, r)
	w.WriteHeader(recorder.Code)
	_, _ = l.rewrite.WriteString(w, recorder.Body.String())
}

func (l *lab) newDevice() *Device {
	config := &vm.ProxmoxConfig{
		Name: "pve", TokenID: fakeproxmox.TokenID, Token: l.token, VMID: testVMID, UUID: testUUID,
		DialTimeout: 2 * time.Second, CallTimeout: 5 * time.Second,
	}
	for _, name := range l.urls {
		config.Nodes = append(config.Nodes, vm.ProxmoxNode{URL: "http://" + name})
	}
	d := New(config)
	for _, e := range d.endpoints {
		e.transport.DialContext = l.listener.Dial
	}
	l.devices = append(l.devices, d)
	return d
}

func (l *lab) Close() {
	for _, d := range l.devices {
		_ = d.Close(context.Background())
	}
	_ = l.server.Close()
	_ = l.listener.Close()
	synctest.Wait()
	l.handlers.Wait()
}

func (l *lab) newHost() fencing.Host {
	return fencing.Host{Name: "db1", Levels: []fencing.Level{{l.newDevice()}}}
}

// runLab runs a test in virtual time.
func runLab(t *testing.T, options fakeproxmox.Options, guest fakeproxmox.VMOptions, test func(*testing.T, *lab)) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(options, guest)
		defer l.Close()
		test(t, l)
		if t.Failed() {
			t.Log(l.cluster.Trace())
		}
	})
}

// runWithVM is runLab with the default cluster.
func runWithVM(t *testing.T, guest fakeproxmox.VMOptions, test func(*testing.T, *lab)) {
	runLab(t, fakeproxmox.Options{}, guest, test)
}

// expectFenced fences the VM, checks that the VM never writes again, and returns the time taken.
func (l *lab) expectFenced(t *testing.T) time.Duration {
	t.Helper()
	start := time.Now()
	result := fencing.Off(t.Context(), l.newHost(), fencing.Timing{})
	must.Equal(t, result.Outcome, fencing.Confirmed, result.Reason)
	confirmedAt := time.Now()
	time.Sleep(5 * time.Minute)
	must.Equal(t, l.vm.CouldWrite(confirmedAt, time.Now()), false, "the VM could write after the confirmation")
	return confirmedAt.Sub(start)
}

// expectUnconfirmed checks that fencing fails for the given reason.
func (l *lab) expectUnconfirmed(t *testing.T, reason string) {
	t.Helper()
	result := fencing.Off(t.Context(), l.newHost(), fencing.Timing{})
	must.Equal(t, result.Outcome != fencing.Confirmed, true, result.Reason)
	must.Contain(t, result.Reason, reason)
}

// expectReading checks one reading of a new device.
func (l *lab) expectReading(t *testing.T, state fencing.PowerState, raw string) {
	t.Helper()
	reading := must.Get(l.newDevice().Read(t.Context()))(t)
	must.Equal(t, reading.State, state, reading.Raw)
	must.Contain(t, reading.Raw, raw)
}

func (l *lab) expectNoCommand(t *testing.T) {
	t.Helper()
	must.Equal(t, strings.Contains(l.cluster.Trace(), "POST"), false, "a command was sent")
}

// serveWithTLS serves the nodes on loopback, and returns the settings of a device for the VM.
func serveWithTLS(t *testing.T, cluster *fakeproxmox.Cluster, nodes ...string) map[string]string {
	var urls, fingerprints []string
	for _, name := range nodes {
		listener := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
		fingerprint, stop, err := cluster.Serve(name, listener)
		must.NoError(t, err)
		t.Cleanup(stop)
		urls = append(urls, "https://"+listener.Addr().String())
		fingerprints = append(fingerprints, fingerprint)
	}
	return map[string]string{
		"url": strings.Join(urls, ","), "cert_sha256": strings.Join(fingerprints, ", "),
		"token_id": fakeproxmox.TokenID, "token": fakeproxmox.Token, "vmid": "101", "uuid": testUUID,
	}
}

func openDevice(t *testing.T, settings map[string]string) *Device {
	d := New(must.Get(vm.ParseProxmox(settings, vm.ForFencing))(t).(*vm.ProxmoxConfig))
	t.Cleanup(func() { _ = d.Close(context.Background()) })
	return d
}
