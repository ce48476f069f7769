package lab

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// namespacePrefix starts the name of every network namespace that a lab creates.
	namespacePrefix = "quoratelab-"
	// commandTimeout limits each call of ip and nft.
	commandTimeout = 20 * time.Second
	bridgeName     = "lab0"
)

// Options configures the logging of a lab.
type Options struct {
	// LogDir receives one output file for each started process. The lab creates the directory.
	LogDir string
	// Logger receives one line for each action of the lab.
	Logger *slog.Logger
}

// Lab is a set of hosts on one isolated bridge.
type Lab struct {
	id         string // id is random, or empty in a loopback lab.
	subnet     string // subnet is an IPv4 address without its last number.
	logDir     string
	dataDir    string
	log        *slog.Logger
	unregister func()

	mu     sync.Mutex
	hosts  map[string]*Host
	cuts   map[cutLink]bool
	silent map[string]bool // silent holds the hosts that have crashed or lost power.
	closed bool
}

// New creates an empty lab, which consists of a bridge in its own network namespace and a data
// directory that every user may enter. It first removes the leftovers of labs whose process has
// exited. It returns an error unless it runs as root.
func New(ctx context.Context, o Options) (*Lab, error) {
	if os.Geteuid() != 0 {
		return nil, errors.New("a lab makes network namespaces, which needs root: run the integration tests as root")
	}
	if err := removeStale(ctx, o.Logger); err != nil {
		return nil, fmt.Errorf("remove leftovers of earlier labs: %w", err)
	}
	var random [3]byte
	_, _ = rand.Read(random[:]) // crypto/rand.Read never fails.
	id := hex.EncodeToString(random[:])
	release, err := registerLab(id)
	if err != nil {
		return nil, err
	}
	l := &Lab{
		id: id, subnet: "10.77.0.", logDir: o.LogDir, dataDir: dataDirOf(id), log: o.Logger, unregister: release,
		hosts: map[string]*Host{}, cuts: map[cutLink]bool{}, silent: map[string]bool{},
	}
	if err := l.createBridgeAndDirs(ctx); err != nil {
		return nil, errors.Join(err, l.Cleanup(context.WithoutCancel(ctx)))
	}
	return l, nil
}

func (l *Lab) createBridgeAndDirs(ctx context.Context) error {
	if err := os.MkdirAll(l.logDir, 0o755); err != nil {
		return err
	}
	if err := os.Mkdir(l.dataDir, 0o755); err != nil {
		return err
	}
	sw := l.switchNamespace()
	return runCommands(
		ctx,
		[]string{"ip", "netns", "add", sw},
		[]string{"ip", "-n", sw, "link", "set", "lo", "up"},
		[]string{"ip", "-n", sw, "link", "add", bridgeName, "type", "bridge"},
		[]string{"ip", "-n", sw, "link", "set", bridgeName, "up"},
	)
}

// DataDir returns a directory for the files of the lab's processes. Cleanup removes it.
func (l *Lab) DataDir() string { return l.dataDir }

// LogDir returns the directory that receives the output of the lab's processes. Cleanup keeps it.
func (l *Lab) LogDir() string { return l.logDir }

// NewHost creates a host, which is a network namespace with a loopback interface and the interface
// eth0. The latter has the address ip, in a /24 that the lab's hosts share. The name must be unique
// in the lab and have at most 15 characters, because the bridge port is named after it.
func (l *Lab) NewHost(ctx context.Context, name, ip string) (*Host, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, taken := l.hosts[name]; taken {
		return nil, fmt.Errorf("the lab already has a host %q", name)
	}
	h := &Host{lab: l, name: name, ip: ip, namespace: namespacePrefix + l.id + "-" + name}
	h.mac = macAddress{0x02, 0x77, 0, 0, byte(len(l.hosts) >> 8), byte(len(l.hosts))}
	sw, ns := l.switchNamespace(), h.namespace
	err := runCommands(
		ctx,
		[]string{"ip", "netns", "add", ns},
		[]string{"ip", "-n", ns, "link", "set", "lo", "up"},
		[]string{"ip", "-n", sw, "link", "add", "name", name, "type", "veth", "peer", "name", "eth0", "netns", ns},
		[]string{"ip", "-n", sw, "link", "set", "dev", name, "master", bridgeName},
		[]string{"ip", "-n", sw, "link", "set", "dev", name, "up"},
		[]string{"ip", "-n", ns, "addr", "add", ip + "/24", "dev", "eth0"},
		[]string{"ip", "-n", ns, "link", "set", "eth0", "address", h.mac.String(), "up"},
	)
	if err != nil {
		return nil, fmt.Errorf("make host %s: %w", name, err)
	}
	l.hosts[name] = h
	return h, nil
}

// Hosts returns the lab's hosts in the order of their names.
func (l *Lab) Hosts() []*Host {
	l.mu.Lock()
	defer l.mu.Unlock()
	hosts := make([]*Host, 0, len(l.hosts))
	for _, h := range l.hosts {
		hosts = append(hosts, h)
	}
	slices.SortFunc(hosts, func(a, b *Host) int { return strings.Compare(a.name, b.name) })
	return hosts
}

// Cleanup kills every process in the lab's namespaces, and removes the namespaces and the data
// directory. The log files are kept. Cleanup may be called more than once.
func (l *Lab) Cleanup(ctx context.Context) error {
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return nil
	}
	l.closed = true
	l.mu.Unlock()
	err := removeLabResources(ctx, l.id)
	for _, h := range l.Hosts() {
		h.waitForProcesses()
	}
	if err == nil {
		l.unregister()
	}
	return err
}

// switchNamespace returns the name of the network namespace that contains the lab's bridge.
func (l *Lab) switchNamespace() string { return namespacePrefix + l.id + "-switch" }

func dataDirOf(id string) string {
	return filepath.Join(os.TempDir(), namespacePrefix+id)
}

// runCommands runs the commands in order, and stops at the first one that fails.
func runCommands(ctx context.Context, argvs ...[]string) error {
	for _, argv := range argvs {
		if _, err := runCommand(ctx, "", argv...); err != nil {
			return err
		}
	}
	return nil
}

// runCommand runs a short command on the local machine, outside any host, and returns its standard
// output.
func runCommand(ctx context.Context, stdin string, argv ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Stdin = strings.NewReader(stdin)
	var stdout, stderr strings.Builder
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		commandLine := strings.Join(argv, " ")
		return stdout.String(), fmt.Errorf("%s: %w: %s", commandLine, err, strings.TrimSpace(stderr.String()))
	}
	return stdout.String(), nil
}
