//go:build integration

package image

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
)

var (
	arch = flag.String("arch", "amd64", "of the machine: amd64 or arm64")
	full = flag.Bool("full", false, "all starts of virtual machines, not only the one of the quick run")
	keep = flag.String("keep", "", "folder that keeps the programs for the next run, which then makes them no more")
)

// A start takes some ten seconds on an idle machine.
const bootBound = 5 * time.Minute

// machineMiB is the amount of RAM in which the appliance must run.
const machineMiB = 256

// gently is how often an emulated machine is asked: it has other things to do.
const gently = time.Second

// boards are the machines that QEMU has for an architecture, with their firmware.
var boards = map[string]struct {
	program, code, vars string
	options             []string
}{
	"amd64": {"qemu-system-x86_64", "/usr/share/OVMF/OVMF_CODE_4M.fd", "/usr/share/OVMF/OVMF_VARS_4M.fd", []string{"-M", "q35", "-cpu", "max"}},
	// It keeps Secure Boot's variables from everybody but itself.
	"amd64 with Secure Boot": {"qemu-system-x86_64", "/usr/share/OVMF/OVMF_CODE_4M.secboot.fd", "/usr/share/OVMF/OVMF_VARS_4M.fd", []string{
		"-M", "q35,smm=on", "-cpu", "max", "-global", "driver=cfi.pflash01,property=secure,value=on",
	}},
	"arm64": {"qemu-system-aarch64", "/usr/share/AAVMF/AAVMF_CODE.fd", "/usr/share/AAVMF/AAVMF_VARS.fd", []string{"-M", "virt", "-cpu", "cortex-a57"}},
}

// bin holds the programs, debian the kernel: both are made once.
var bin, debian string

func TestMain(m *testing.M) {
	flag.Parse()
	dir, err := os.MkdirTemp("", "quorate-image-")
	if err != nil {
		panic(err)
	}
	bin, debian = dir, "../../out/debian-"+*arch
	if *keep != "" {
		bin = *keep
	}
	code := m.Run()
	_ = os.RemoveAll(dir)
	os.Exit(code)
}

// need skips a test on a machine that cannot have QEMU.
func need(t *testing.T) {
	t.Helper()
	for _, name := range []string{boards[*arch].program, "mcopy", "zstd"} {
		if _, err := exec.LookPath(name); err != nil {
			t.Fatalf("%s is not installed; run test/install.sh", name)
		}
	}
	if _, err := os.Stat(boards[*arch].code); err != nil {
		t.Fatalf("there is no UEFI firmware for QEMU: %v", err)
	}
}

// needFull skips a test in the quick run, and on machines that it does not fit.
func needFull(t *testing.T, fits bool, why string) {
	t.Helper()
	need(t)
	if !*full || !fits {
		t.Skip(why)
	}
}

func until(t *testing.T, bound time.Duration, what string, f func(context.Context) error) {
	t.Helper()
	must.NoError(t, lab.Poll(t.Context(), bound, what, f))
}

func command(t *testing.T, env []string, name string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Env = append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s", name, args, err, out)
	}
	return string(out)
}

// vm is a virtual machine that starts from a disk.
type vm struct {
	t       *testing.T
	board   string // of boards; default that of the architecture
	log     string // file that gets every write to the disk
	address string // in its own network
	forward map[string]string
	reach   func(ctx context.Context, network, address string) (net.Conn, error) // nil: by forwarded ports
	plugs   []*os.File                                                           // the first is 3 for QEMU
	kernel  []string                                                             // options for a start without firmware; nil: UEFI
	wire    *wire
	cmd     *exec.Cmd

	mu    sync.Mutex
	lines []string
	heard int           // of them, by says
	more  chan struct{} // closed and replaced with each line
	ended chan struct{} // closed when the machine is off
}

// served are the TCP ports that the host can reach.
var served = []string{"53", "443", "2379", "8080"}

// start starts a machine. Its network is a user-mode one that reaches nothing
// outside, with a wire for frames of our own beside it.
func start(t *testing.T, disk, address string, options ...string) *vm {
	t.Helper()
	m := &vm{t: t, address: address}
	m.start(disk, options)
	return m
}

func (m *vm) start(disk string, options []string) {
	m.t.Helper()
	var ends string
	m.wire, ends = newWire(m.t)
	options = append(options, cable("user", "user,restrict=on"+m.forwarding())...)
	options = append(options, cable("wire", "socket,"+ends)...)
	m.run(disk, guestMAC, options)
}

// forwarding gives each served port one of this host, and returns the rules for QEMU.
func (m *vm) forwarding() (rules string) {
	m.forward = map[string]string{}
	for _, port := range served {
		m.forward["tcp"+port] = ports.Addr(m.t)
		rules += fmt.Sprintf(",hostfwd=tcp:%s-%s:%s", m.forward["tcp"+port], m.address, port)
	}
	return rules
}

// cable plugs a network into the hub to which the machine's card is connected.
func cable(id, network string) []string {
	kind, rest, _ := strings.Cut(network, ",")
	return []string{"-netdev", kind + ",id=" + id + "," + rest, "-netdev", "hubport,id=hub-" + id + ",hubid=0,netdev=" + id}
}

func (m *vm) run(disk string, mac net.HardwareAddr, options []string) {
	m.t.Helper()
	board := boards[cmp.Or(m.board, *arch)]
	boot := m.kernel
	if boot == nil {
		boot = m.firmware(disk)
	}
	drive := []string{"-drive", "if=virtio,format=raw,file=" + disk}
	if m.log != "" {
		drive = []string{"-blockdev", "driver=blklogwrites,node-name=disk,log-append=off,file.driver=file,file.filename=" + disk + ",log.driver=file,log.filename=" + m.log, "-device", "virtio-blk-pci,drive=disk"}
	}
	devices := append(drive, "-m", strconv.Itoa(machineMiB), "-device", "virtio-net-pci,netdev=card,romfile=,mac="+mac.String(), "-device", "i6300esb")
	if slices.Contains(options, "-nodefaults") { // the options have all devices
		devices = nil
	}
	m.launch(board.program, slices.Concat(board.options, boot, devices, []string{
		"-netdev", "hubport,id=card,hubid=0", "-action", "watchdog=reset",
	}, options)...)
}

// launch runs QEMU until the test ends, with the console at the first serial port.
func (m *vm) launch(program string, options ...string) {
	t := m.t
	t.Helper()
	m.more, m.ended = make(chan struct{}), make(chan struct{})
	m.cmd = exec.Command(program, append([]string{"-nographic", "-monitor", "none", "-serial", "stdio"}, options...)...)
	out := must.Get(m.cmd.StdoutPipe())(t)
	m.cmd.Stderr, m.cmd.ExtraFiles = os.Stderr, m.plugs
	must.NoError(t, m.cmd.Start())
	go m.read(out)
	t.Cleanup(func() {
		m.cut()
		if t.Failed() {
			t.Logf("console:\n%s", strings.Join(m.console(), "\n"))
		}
	})
}

// firmware are the options for UEFI. A machine keeps its variables as long as its disk.
func (m *vm) firmware(disk string) []string {
	t := m.t
	t.Helper()
	board, variables := boards[cmp.Or(m.board, *arch)], disk+".vars"
	if _, err := os.Stat(variables); err != nil {
		must.WriteFile(t, variables, must.ReadFile(t, board.vars))
	}
	return []string{"-drive", "if=pflash,format=raw,readonly=on,file=" + board.code, "-drive", "if=pflash,format=raw,file=" + variables}
}

// cut takes the power away.
func (m *vm) cut() {
	_ = m.cmd.Process.Kill()
	<-m.ended
	_ = m.cmd.Wait() // its error is the signal
}

func (m *vm) read(out io.Reader) {
	if *keep != "" { // to look at while it runs
		if f, err := os.CreateTemp(*keep, "console-*"); err == nil {
			defer f.Close()
			out = io.TeeReader(out, f)
		}
	}
	for in := bufio.NewScanner(out); in.Scan(); {
		m.mu.Lock()
		m.lines = append(m.lines, strings.TrimRight(in.Text(), "\r"))
		close(m.more)
		m.more = make(chan struct{})
		m.mu.Unlock()
	}
	close(m.ended)
}

func (m *vm) console() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.lines)
}

var stamp = regexp.MustCompile(`\[ *(\d+\.\d+)\]`)

// says waits for a text at the console, after the one before, and returns the time of
// the kernel's clock.
func (m *vm) says(text string) time.Duration {
	m.t.Helper()
	bound := time.After(bootBound)
	for {
		m.mu.Lock()
		lines, more := m.lines[m.heard:], m.more
		m.mu.Unlock()
		for _, line := range lines {
			m.heard++
			if strings.Contains(line, text) {
				if at := stamp.FindStringSubmatch(line); at != nil {
					s, _ := strconv.ParseFloat(at[1], 64) // the expression has digits only
					return time.Duration(s * float64(time.Second))
				}
				return 0
			}
		}
		select {
		case <-more:
		case <-m.ended:
			m.t.Fatalf("the machine is off and has not said %q", text)
		case <-bound:
			m.t.Fatalf("the console does not say %q within %s", text, bootBound)
		}
	}
}

// dial reaches a port of the machine under the address that it has in its network,
// so that certificates and URLs are those of a real one.
func (m *vm) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if m.reach != nil {
		return m.reach(ctx, network, address)
	}
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	return (&net.Dialer{}).DialContext(ctx, network, m.forward[network[:3]+port])
}

// identity is the certificate that `witnessctl init` has made for the operator.
func identity(t *testing.T, dir string) *tls.Config {
	t.Helper()
	cert := must.Get(tls.LoadX509KeyPair(filepath.Join(dir, "admin.pem"), filepath.Join(dir, "admin.key")))(t)
	ca := must.ReadFile(t, filepath.Join(dir, "ca.pem"))
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	return &tls.Config{Certificates: []tls.Certificate{cert}, RootCAs: roots, MinVersion: tls.VersionTLS13}
}

// ask sends a request to the API and returns the answer.
func (m *vm) ask(ctx context.Context, who *tls.Config, method, path, body string) (string, error) {
	client := &http.Client{Transport: &http.Transport{DialContext: m.dial, TLSClientConfig: who, DisableKeepAlives: true}}
	return request(ctx, client, method, "https://"+m.address+":8080"+path, nil, body)
}

// request returns the body of the answer, also beside the error for one that is no success.
func request(ctx context.Context, client *http.Client, method, url string, header http.Header, body string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	maps.Copy(req.Header, header)
	res, err := client.Do(req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	raw, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode/100 != 2 {
		err = fmt.Errorf("%s %s: %s: %s", method, url, res.Status, raw)
	}
	return string(raw), err
}

// socketDir is a folder whose path is short enough for a socket.
func socketDir(t *testing.T) string {
	dir, err := os.MkdirTemp("", "qemu")
	must.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// dialQMP returns a connection on which QEMU takes commands.
func dialQMP(t *testing.T, socket string) net.Conn {
	t.Helper()
	c, err := net.Dial("unix", socket)
	must.NoError(t, err)
	t.Cleanup(func() { c.Close() })
	_, err = fmt.Fprint(c, `{"execute":"qmp_capabilities"}`)
	must.NoError(t, err)
	return c
}
