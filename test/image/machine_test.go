//go:build integration

package image

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"flag"
	"fmt"
	"io"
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

	"quorate/image"
	"quorate/test/ports"
)

var (
	arch = flag.String("arch", "amd64", "of the machine: amd64 or arm64")
	full = flag.Bool("full", false, "all starts of virtual machines, not only the one of the quick run")
	keep = flag.String("keep", "", "folder that keeps the programs for the next run, which then makes them no more")
)

// A start takes some ten seconds on an idle machine.
const bootBound = 5 * time.Minute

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
			t.Skipf("%s is not here and could not be installed: test/install.sh does that on Debian", name)
		}
	}
	if _, err := os.Stat(boards[*arch].code); err != nil {
		t.Skipf("there is no UEFI firmware for QEMU: %v", err)
	}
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

// appliance describes an image with the programs of a version.
func appliance(t *testing.T, version string) *image.Appliance {
	t.Helper()
	command(t, nil, "../../image/debian.sh", *arch, debian)
	return &image.Appliance{Arch: *arch, Version: version, Created: time.Unix(1_700_000_000, 0), Debian: debian, Level: 1, Programs: programs(t, *arch, version)}
}

// aged is a version that was built years ago.
const aged = "v9.0.1"

// programs builds those of a version once.
func programs(t *testing.T, arch, version string) (out []image.File) {
	t.Helper()
	dir, built := filepath.Join(bin, arch, version), time.Now()
	if version == aged {
		built = built.AddDate(-3, 0, 0)
	}
	if _, err := os.Stat(dir); err != nil {
		command(t, []string{"CGO_ENABLED=0", "GOARCH=" + arch}, "go", "build", "-tags", "grpcnotrace,appliance", "-trimpath", "-buildvcs=false",
			"-ldflags", "-s -w -X main.version="+version+" -X main.built="+strconv.FormatInt(built.Unix(), 10),
			"-o", dir+"/", "../../cmd/witness-init", "../../cmd/witnessd")
	}
	for _, p := range [][2]string{{"witness-init", "/init"}, {"witnessd", "/bin/witnessd"}} {
		data, err := os.ReadFile(filepath.Join(dir, p[0]))
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, image.File{Path: p[1], Mode: 0o755, Data: data})
	}
	return out
}

// ctl returns a witnessctl for this machine, whatever the appliance is made for.
func ctl(t *testing.T) string {
	t.Helper()
	file := filepath.Join(bin, "witnessctl")
	if _, err := os.Stat(file); err != nil {
		command(t, []string{"CGO_ENABLED=0"}, "go", "build", "-trimpath", "-o", file, "../../cmd/witnessctl")
	}
	return file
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
	t, address := m.t, m.address
	t.Helper()
	m.forward = map[string]string{}
	rules := ""
	for _, port := range served {
		at := ports.Addr(t)
		m.forward["tcp"+port] = at
		rules += fmt.Sprintf(",hostfwd=tcp:%s-%s:%s", at, address, port)
	}
	var ends string
	m.wire, ends = newWire(t)
	options = append(options, cable("user", "user,restrict=on"+rules)...)
	options = append(options, cable("wire", "socket,"+ends)...)
	m.run(disk, guestMAC, options)
}

// cable plugs a network into the hub to which the machine's card is connected.
func cable(id, network string) []string {
	kind, rest, _ := strings.Cut(network, ",")
	return []string{"-netdev", kind + ",id=" + id + "," + rest, "-netdev", "hubport,id=hub-" + id + ",hubid=0,netdev=" + id}
}

func (m *vm) run(disk string, mac net.HardwareAddr, options []string) {
	t := m.t
	t.Helper()
	m.more, m.ended = make(chan struct{}), make(chan struct{})
	board := boards[cmp.Or(m.board, *arch)]
	boot := m.kernel
	if boot == nil {
		boot = m.firmware(disk)
	}
	drive := []string{"-drive", "if=virtio,format=raw,file=" + disk}
	if m.log != "" {
		drive = []string{"-blockdev", "driver=blklogwrites,node-name=disk,log-append=off,file.driver=file,file.filename=" + disk + ",log.driver=file,log.filename=" + m.log, "-device", "virtio-blk-pci,drive=disk"}
	}
	devices := append(drive, "-m", "256", "-device", "virtio-net-pci,netdev=card,romfile=,mac="+mac.String(), "-device", "i6300esb")
	if slices.Contains(options, "-nodefaults") { // the options have all devices
		devices = nil
	}
	m.cmd = exec.Command(board.program, slices.Concat(board.options, boot, devices, []string{
		"-nographic", "-monitor", "none", "-serial", "stdio", "-netdev", "hubport,id=card,hubid=0", "-action", "watchdog=reset",
	}, options)...)
	out, err := m.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	m.cmd.Stderr, m.cmd.ExtraFiles = os.Stderr, m.plugs
	if err := m.cmd.Start(); err != nil {
		t.Fatal(err)
	}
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
		raw, err := os.ReadFile(board.vars)
		if err = errors.Join(err, os.WriteFile(variables, raw, 0o600)); err != nil {
			t.Fatal(err)
		}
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
	cert, err := tls.LoadX509KeyPair(filepath.Join(dir, "admin.pem"), filepath.Join(dir, "admin.key"))
	if err != nil {
		t.Fatal(err)
	}
	ca, err := os.ReadFile(filepath.Join(dir, "ca.pem"))
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	return &tls.Config{Certificates: []tls.Certificate{cert}, RootCAs: roots, MinVersion: tls.VersionTLS13}
}

// ask sends a request to the API and returns the answer.
func (m *vm) ask(ctx context.Context, who *tls.Config, method, path, body string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, method, "https://"+m.address+":8080"+path, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	client := &http.Client{Transport: &http.Transport{DialContext: m.dial, TLSClientConfig: who, DisableKeepAlives: true}}
	res, err := client.Do(req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	raw, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode/100 != 2 {
		err = fmt.Errorf("%s %s: %s: %s", method, path, res.Status, raw)
	}
	return string(raw), err
}
