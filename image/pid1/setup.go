//go:build linux

package pid1

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"go.yaml.in/yaml/v3"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/internal/retry"
)

const (
	setupPort = 443

	// applyTimeout is how long the settings from the setup page may take to make this machine a
	// witness. Some browsers wait only one minute for a response.
	applyTimeout   = 50 * time.Second
	joinRetryDelay = 3 * time.Second // joinRetryDelay separates two attempts to join.
	// pageShutdownDelay is the time that the setup page gets to show the result.
	pageShutdownDelay = 15 * time.Second
)

var errNoNetwork = fmt.Errorf("the network did not come up within %s with these settings", applyTimeout)

// setupSession is the state of a machine that is not yet a witness. The setup page, a web page that
// `witnessd setup` serves, sends it the operator's settings over a Unix socket.
type setupSession struct {
	ctx     context.Context
	drivers *driverLoader
	// current holds the settings with which the setup page is reachable.
	current atomic.Pointer[machineSettings]
	// state holds the values and the errors that the setup page shows initially.
	state atomic.Pointer[settings.SetupState]

	// applyMu serializes the requests to apply settings.
	applyMu sync.Mutex
	// stopNetwork stops the background tasks that startNetwork has started.
	stopNetwork func()
	// applied holds the settings that have made this machine a witness. It is nil until then.
	applied atomic.Pointer[machineSettings]
	// stopPage stops the setup page, in case it does not exit by itself.
	stopPage func()
}

// setUp makes this machine a witness, and returns its settings. It returns immediately if the
// machine is already a witness. Otherwise it tries a join token, or else a backup on the boot
// partition. If that does not make the machine a witness, it serves the setup page until the
// operator has completed the setup.
func (sup *supervisor) setUp(
	ctx context.Context, s *machineSettings, state settings.SetupState, drivers *driverLoader,
) (*machineSettings, error) {
	if fileExists(witnessConfigFile) {
		if len(state.Errors) > 0 {
			reportProblem("file", hw.HardwareProblem{
				Text: "the files on the boot partition (QUORATE) have problems. Details: " +
					settings.FormatError(state.Errors),
				NextStep: "correct wrong settings in appliance.yaml on the boot partition. If the details name " +
					"another file, correct or delete that file",
			})
		}
		return s, nil
	}
	session := &setupSession{ctx: ctx, drivers: drivers}
	session.current.Store(s)
	session.state.Store(&state)
	if s.Join != "" {
		if err := session.joinWithToken(); err != nil || fileExists(witnessConfigFile) {
			return s, err
		}
	} else if fileExists(restoreDir) {
		session.restoreFromBoot()
		if fileExists(witnessConfigFile) {
			return s, nil
		}
	}
	logf("this machine is not set up yet. Use a browser to open the setup page. The console shows its address. "+
		"Alternatively, put the file %s on the boot partition (QUORATE)", settingsFile)
	// A version that is on trial after an upgrade is confirmed once this flag is set. Without a
	// witness, it cannot prove more than that it reaches the setup page.
	sup.versionProven.Store(true)
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: settings.SetupSocket, Net: "unix"})
	if err != nil {
		return s, err
	}
	defer listener.Close()
	if err := setFirewall([]firewallPort{{unix.IPPROTO_TCP, setupPort}}); err != nil {
		return s, err
	}
	session.startNetwork()
	go session.acceptRequests(listener)
	for session.applied.Load() == nil {
		if err := session.runSetupPage(); ctx.Err() != nil {
			return s, ctx.Err()
		} else if session.applied.Load() == nil {
			logf("the setup page stopped and will be restarted. Cause: %v", err)
			retry.Sleep(ctx, joinRetryDelay)
		}
	}
	s = session.applied.Load()
	// The operator has corrected the invalid settings file on the setup page. Remove the file,
	// because it may contain a join token.
	if len(state.Errors) > 0 && fileExists(bootDir, settingsFile) {
		if err := removeFromBoot([]string{filepath.Join(bootDir, settingsFile)}); err != nil {
			logf("%v", err)
		}
	}
	logIfError("cannot reset the network configuration", clearNetwork())
	return s, errors.Join(os.RemoveAll(settings.BootstrapDir), closeFirewall(), unix.Sethostname([]byte(s.hostname())))
}

// runSetupPage runs the process that serves the setup page until it exits. A request to apply
// settings continues without that process, and the function waits for such a request before it
// returns.
func (session *setupSession) runSetupPage() error {
	ctx, end := context.WithCancel(session.ctx)
	defer end()
	session.applyMu.Lock()
	session.stopPage = end
	session.applyMu.Unlock()
	err := runProgram(ctx, "/bin/witnessd", "setup")
	session.applyMu.Lock()
	defer session.applyMu.Unlock()
	return err
}

// acceptRequests serves the requests of the setup page until the listener is closed.
func (session *setupSession) acceptRequests(l *net.UnixListener) {
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		go settings.ServeRequest(c, session.handleRequest)
	}
}

// handleRequest executes one request of the setup page: it returns the initial state, shows text on
// the consoles, or applies the settings in text.
func (session *setupSession) handleRequest(request, text string) (string, error) {
	switch request {
	case settings.RequestState:
		raw, err := yaml.Marshal(session.state.Load())
		return string(raw), err
	case settings.RequestShow:
		return "", writeToTerminals(listConsoles(), text)
	case settings.RequestApply:
		session.applyMu.Lock()
		defer session.applyMu.Unlock()
		return "", session.applySettings(text)
	}
	return "", fmt.Errorf("unknown request %q", request)
}

// startNetwork brings the network up with the current settings, and assigns link-local addresses
// where needed. It works in the background, because a cable may be plugged in at any time, and the
// setup page reports the missing network until then.
func (session *setupSession) startNetwork() {
	ctx, cancel := context.WithCancel(session.ctx)
	var done sync.WaitGroup
	done.Go(func() {
		for ctx.Err() == nil {
			s := &machineSettings{Settings: session.current.Load().Settings}
			session.current.Store(s)
			err := s.maintainNetwork(ctx, session.drivers, neverIsolated, func(address netip.Addr) {
				logf("this machine has the address %s", address)
				s.startClockSync(ctx)
			})
			if errors.As(err, new(*addressConflict)) && ctx.Err() == nil {
				session.reportSetupError("address", err.Error())
			}
		}
	})
	done.Go(func() { assignLinkLocalAddresses(ctx) })
	session.stopNetwork = func() { cancel(); done.Wait() }
}

// applySettings makes this machine a witness with the settings in text. If that fails, it restores
// the previous settings and network. The old addresses stay assigned during the attempt, because
// the browser is waiting for the response at one of them.
func (session *setupSession) applySettings(text string) error {
	s, err := parseSettings([]byte(text))
	if err != nil {
		return err
	}
	if session.applied.Load() != nil {
		return errAlreadyWitness
	}
	before, err := os.ReadFile(savedSettingsFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(session.ctx, applyTimeout, errNoNetwork)
	defer cancel()
	session.stopNetwork()
	if current := session.current.Load(); current.uplink.Load() != nil {
		s.preferredInterface = current.preferredInterface
		// If a new static address is in the same subnet as the address from DHCP, the values from
		// DHCP fill in the missing network settings.
		if len(current.Address) == 0 && s.IsOnLink(current.uplink.Load().Address[0].Addr()) {
			s.InheritFromDHCP(&current.uplink.Load().Settings)
		}
	}
	err = session.becomeWitness(ctx, s)
	cancel()
	s.workers.Wait()
	if err == nil {
		session.applied.Store(s)
		time.AfterFunc(pageShutdownDelay, session.stopPage)
		return nil
	}
	logf("setup failed: %v", err)
	if before != nil {
		err = errors.Join(err, writeIfChanged(savedSettingsFile, before))
	} else if rerr := os.Remove(savedSettingsFile); !errors.Is(rerr, fs.ErrNotExist) {
		err = errors.Join(err, rerr)
	}
	err = errors.Join(err, clearNetwork())
	session.startNetwork()
	return err
}

// becomeWitness brings the network up with the settings s. It then joins with their token, restores
// a backup, or installs the files that the setup page has created for a new witness cluster. The
// settings are saved before the join, so that the machine continues automatically after a power
// failure.
func (session *setupSession) becomeWitness(ctx context.Context, s *machineSettings) error {
	address, err := s.bringUpNetwork(ctx, session.drivers)
	if err != nil {
		return err
	}
	s.startClockSync(ctx)
	if err := s.saveSettings(); err != nil {
		return err
	}
	if s.Join == "" && fileExists(settings.RestoreDir) {
		return s.restoreBackup(session.ctx, address)
	}
	if s.Join == "" {
		return copyWitnessDir(settings.BootstrapDir, configDir)
	}
	if err := s.waitForReachableWitness(ctx, address); err != nil {
		return err
	}
	if err := s.joinWithRetry(ctx, address); err != nil {
		return err
	}
	s.Join = "" // A token can be used only once.
	logIfError("cannot delete the used join token from the disk", s.saveSettings())
	return nil
}

// fileExists reports whether a file or directory exists at the path that the elements form.
func fileExists(name ...string) bool {
	_, err := os.Stat(filepath.Join(name...))
	return err == nil
}
