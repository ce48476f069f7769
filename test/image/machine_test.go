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
	keep = flag.String("keep", "", "directory in which to cache the built programs for later runs")
)

// bootTimeout limits the wait for a boot, which takes about ten seconds on an idle machine.
const bootTimeout = 5 * time.Minute

// machineMiB is the amount of RAM in which the appliance must run.
const machineMiB = 256

// vmPollInterval is the pause between two requests to an emulated machine, so that polling does not
// slow it down.
const vmPollInterval = time.Second

// boards lists the QEMU machine types and their firmware files by architecture.
var boards = map[string]struct {
	program, code, vars string
	options             []string
}{
	"amd64": {
		"qemu-system-x86_64",
		"/usr/share/OVMF/OVMF_CODE_4M.fd",
		"/usr/share/OVMF/OVMF_VARS_4M.fd",
		[]string{"-M", "q35", "-cpu", "max"},
	},
	// This firmware allows nothing but itself to access the Secure Boot variables.
	"amd64 with Secure Boot": {
		"qemu-system-x86_64",
		"/usr/share/OVMF/OVMF_CODE_4M.secboot.fd",
		"/usr/share/OVMF/OVMF_VARS_4M.fd",
		[]string{
			"-M", "q35,smm=on", "-cpu", "max", "-global", "driver=cfi.pflash01,property=secure,value=on",
		},
	},
	"arm64": {
		"qemu-system-aarch64",
		"/usr/share/AAVMF/AAVMF_CODE.fd",
		"/usr/share/AAVMF/AAVMF_VARS.fd",
		[]string{"-M", "virt", "-cpu", "cortex-a57"},
	},
}

// binDir holds the compiled programs, and debianDir holds Debian's kernel. Both are filled only
// once.
var binDir, debianDir string

func TestMain(m *testing.M) {
	flag.Parse()
	dir, err := os.MkdirTemp("", "quorate-image-")
	if err != nil {
		panic(err)
	}
	binDir, debianDir = dir, "../../out/debian-"+*arch
	if *keep != "" {
		binDir = *keep
	}
	code := m.Run()
	_ = os.RemoveAll(dir)
	os.Exit(code)
}

// requireQEMU fails the test unless QEMU, its UEFI firmware and the disk tools are installed.
func requireQEMU(t *testing.T) {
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

// requireFullRun is like requireQEMU, but also skips the test unless the flag -full is set and
// supported is true.
func requireFullRun(t *testing.T, supported bool, skipReason string) {
	t.Helper()
	requireQEMU(t)
	if !*full || !supported {
		t.Skip(skipReason)
	}
}

// mustPoll calls f until it succeeds, and fails the test if that does not happen within the
// timeout.
func mustPoll(t *testing.T, timeout time.Duration, what string, f func(context.Context) error) {
	t.Helper()
	must.NoError(t, lab.Poll(t.Context(), timeout, what, f))
}

// runCommand runs a local program with additional environment variables, and returns its combined
// output. It fails the test if the program fails.
func runCommand(t *testing.T, env []string, name string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Env = append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s", name, args, err, out)
	}
	return string(out)
}

// vm is a QEMU virtual machine that boots from a disk image.
type vm struct {
	t        *testing.T
	board    string // board is a key of boards. The default is the architecture under test.
	writeLog string // writeLog, if set, is the file that records every write to the disk.
	address  string // address is the machine's IP address in its own network.
	// forwardedPorts maps a guest port, such as "tcp53", to a local address.
	forwardedPorts map[string]string
	// dialOverride connects to the machine. If it is nil, the forwarded ports are used.
	dialOverride  func(ctx context.Context, network, address string) (net.Conn, error)
	tapFiles      []*os.File // tapFiles are passed to QEMU, starting at file descriptor 3.
	kernelOptions []string   // kernelOptions boot a kernel without firmware. If they are nil, UEFI is used.
	link          *rawLink
	cmd           *exec.Cmd

	mu            sync.Mutex
	lines         []string
	linesConsumed int           // linesConsumed counts the console lines that waitForConsole has examined.
	lineAdded     chan struct{} // lineAdded is closed and replaced for each new console line.
	ended         chan struct{} // ended is closed when the machine is off.
}

// forwardedTCPPorts are the ports of a virtual machine that the test can connect to.
var forwardedTCPPorts = []string{"53", "443", "2379", "8080"}

// startVM boots a virtual machine from a disk image, with additional QEMU options. See
// [vm.startWithUserNetwork] for its network.
func startVM(t *testing.T, disk, address string, options ...string) *vm {
	t.Helper()
	m := &vm{t: t, address: address}
	m.startWithUserNetwork(disk, options)
	return m
}

// startWithUserNetwork boots the machine in a QEMU user-mode network that has no access to the
// outside. It also attaches a rawLink, over which the test can exchange Ethernet frames with the
// machine.
func (m *vm) startWithUserNetwork(disk string, options []string) {
	m.t.Helper()
	var ends string
	m.link, ends = newRawLink(m.t)
	options = append(options, netdevOptions("user", "user,restrict=on"+m.allocatePortForwards())...)
	options = append(options, netdevOptions("wire", "socket,"+ends)...)
	m.bootFromDisk(disk, guestMAC, options)
}

// allocatePortForwards assigns a local address to each port in forwardedTCPPorts, and returns the
// hostfwd rules for QEMU.
func (m *vm) allocatePortForwards() (rules string) {
	m.forwardedPorts = map[string]string{}
	for _, port := range forwardedTCPPorts {
		m.forwardedPorts["tcp"+port] = ports.Addr(m.t)
		rules += fmt.Sprintf(",hostfwd=tcp:%s-%s:%s", m.forwardedPorts["tcp"+port], m.address, port)
	}
	return rules
}

// netdevOptions returns the QEMU options that connect a network backend, given as "type,settings",
// to the hub of the machine's network interface.
func netdevOptions(id, network string) []string {
	kind, rest, _ := strings.Cut(network, ",")
	return []string{
		"-netdev",
		kind + ",id=" + id + "," + rest,
		"-netdev",
		"hubport,id=hub-" + id + ",hubid=0,netdev=" + id,
	}
}

// bootFromDisk starts QEMU with the disk, one network interface and a watchdog. If options contains
// -nodefaults, it adds none of these devices.
func (m *vm) bootFromDisk(disk string, mac net.HardwareAddr, options []string) {
	m.t.Helper()
	board := boards[cmp.Or(m.board, *arch)]
	boot := m.kernelOptions
	if boot == nil {
		boot = m.firmwareOptions(disk)
	}
	drive := []string{"-drive", "if=virtio,format=raw,file=" + disk}
	if m.writeLog != "" {
		drive = []string{
			"-blockdev",
			"driver=blklogwrites,node-name=disk,log-append=off,file.driver=file,file.filename=" + disk +
				",log.driver=file,log.filename=" + m.writeLog,
			"-device",
			"virtio-blk-pci,drive=disk",
		}
	}
	devices := append(drive, "-m", strconv.Itoa(machineMiB), "-device",
		"virtio-net-pci,netdev=card,romfile=,mac="+mac.String(), "-device", "i6300esb")
	if slices.Contains(options, "-nodefaults") { // The caller's options define all devices.
		devices = nil
	}
	m.launchQEMU(board.program, slices.Concat(board.options, boot, devices, []string{
		"-netdev", "hubport,id=card,hubid=0", "-action", "watchdog=reset",
	}, options)...)
}

// launchQEMU starts QEMU with the console on the first serial port. The machine runs until the test
// ends, and its console output is logged if the test has failed.
func (m *vm) launchQEMU(program string, options ...string) {
	t := m.t
	t.Helper()
	m.lineAdded, m.ended = make(chan struct{}), make(chan struct{})
	m.cmd = exec.Command(program, append([]string{"-nographic", "-monitor", "none", "-serial", "stdio"}, options...)...)
	out := must.Get(m.cmd.StdoutPipe())(t)
	m.cmd.Stderr, m.cmd.ExtraFiles = os.Stderr, m.tapFiles
	must.NoError(t, m.cmd.Start())
	go m.collectConsoleOutput(out)
	t.Cleanup(func() {
		m.cutPower()
		if t.Failed() {
			t.Logf("console:\n%s", strings.Join(m.consoleLines(), "\n"))
		}
	})
}

// firmwareOptions returns the QEMU options for UEFI. The UEFI variables are stored next to the disk
// image, so they persist across boots of the same disk.
func (m *vm) firmwareOptions(disk string) []string {
	t := m.t
	t.Helper()
	board, variables := boards[cmp.Or(m.board, *arch)], disk+".vars"
	if _, err := os.Stat(variables); err != nil {
		must.WriteFile(t, variables, must.ReadFile(t, board.vars))
	}
	return []string{
		"-drive",
		"if=pflash,format=raw,readonly=on,file=" + board.code,
		"-drive",
		"if=pflash,format=raw,file=" + variables,
	}
}

// cutPower simulates a power loss by killing QEMU, and waits until the process has exited.
func (m *vm) cutPower() {
	_ = m.cmd.Process.Kill()
	<-m.ended
	_ = m.cmd.Wait() // The error only reports the kill signal.
}

// collectConsoleOutput appends each console line to m.lines, and closes m.ended when QEMU exits.
func (m *vm) collectConsoleOutput(out io.Reader) {
	if *keep != "" { // Keep a copy that can be read while the test runs.
		if f, err := os.CreateTemp(*keep, "console-*"); err == nil {
			defer f.Close()
			out = io.TeeReader(out, f)
		}
	}
	for scanner := bufio.NewScanner(out); scanner.Scan(); {
		m.mu.Lock()
		m.lines = append(m.lines, strings.TrimRight(scanner.Text(), "\r"))
		close(m.lineAdded)
		m.lineAdded = make(chan struct{})
		m.mu.Unlock()
	}
	close(m.ended)
}

func (m *vm) consoleLines() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.lines)
}

var kernelTimestamp = regexp.MustCompile(`\[ *(\d+\.\d+)\]`)

// waitForConsole waits for a console line that contains text, starting after the line that the
// previous call matched. It returns the kernel timestamp of that line, or 0 if the line has none.
func (m *vm) waitForConsole(text string) time.Duration {
	m.t.Helper()
	timeout := time.After(bootTimeout)
	for {
		m.mu.Lock()
		lines, more := m.lines[m.linesConsumed:], m.lineAdded
		m.mu.Unlock()
		for _, line := range lines {
			m.linesConsumed++
			if strings.Contains(line, text) {
				if at := kernelTimestamp.FindStringSubmatch(line); at != nil {
					// The regular expression only matches valid numbers.
					s, _ := strconv.ParseFloat(at[1], 64)
					return time.Duration(s * float64(time.Second))
				}
				return 0
			}
		}
		select {
		case <-more:
		case <-m.ended:
			m.t.Fatalf("the machine powered off before its console showed %q", text)
		case <-timeout:
			m.t.Fatalf("the console did not show %q within %s", text, bootTimeout)
		}
	}
}

// dial connects to a port of the machine by the address that the machine has in its own network, so
// that certificates and URLs are the same as for a real appliance.
func (m *vm) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if m.dialOverride != nil {
		return m.dialOverride(ctx, network, address)
	}
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	return (&net.Dialer{}).DialContext(ctx, network, m.forwardedPorts[network[:3]+port])
}

// loadAdminTLS returns a TLS configuration with the operator's client certificate, which
// `witnessctl init` has written to dir.
func loadAdminTLS(t *testing.T, dir string) *tls.Config {
	t.Helper()
	cert := must.Get(tls.LoadX509KeyPair(filepath.Join(dir, "admin.pem"), filepath.Join(dir, "admin.key")))(t)
	ca := must.ReadFile(t, filepath.Join(dir, "ca.pem"))
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	return &tls.Config{Certificates: []tls.Certificate{cert}, RootCAs: roots, MinVersion: tls.VersionTLS13}
}

// callAPI sends a request to the HTTP API of the witness, and returns the response body.
func (m *vm) callAPI(ctx context.Context, clientTLS *tls.Config, method, path, body string) (string, error) {
	client := &http.Client{
		Transport: &http.Transport{DialContext: m.dial, TLSClientConfig: clientTLS, DisableKeepAlives: true},
	}
	return sendHTTPRequest(ctx, client, method, "https://"+m.address+":8080"+path, nil, body)
}

// sendHTTPRequest returns the response body. If the status is not 2xx, it returns both the body and
// an error.
func sendHTTPRequest(
	ctx context.Context, client *http.Client, method, url string, header http.Header, body string,
) (string, error) {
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

// socketDir returns a temporary directory whose path is short enough for a Unix socket.
func socketDir(t *testing.T) string {
	dir, err := os.MkdirTemp("", "qemu")
	must.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// dialQMP connects to a socket of the QEMU Machine Protocol (QMP), and enables commands on the
// connection.
func dialQMP(t *testing.T, socket string) net.Conn {
	t.Helper()
	c, err := net.Dial("unix", socket)
	must.NoError(t, err)
	t.Cleanup(func() { c.Close() })
	_, err = fmt.Fprint(c, `{"execute":"qmp_capabilities"}`)
	must.NoError(t, err)
	return c
}
