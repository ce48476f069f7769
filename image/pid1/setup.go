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

	// takeTime is how long the settings of the page may take to make a witness.
	// Some browsers wait a minute for an answer.
	takeTime = 50 * time.Second
	joinWait = 3 * time.Second  // between two tries to join
	pageTime = 15 * time.Second // for the page to say good-bye
)

var errNoNetwork = fmt.Errorf("the network did not come up within %s with these settings", takeTime)

// newcomer is this machine while it is no witness yet: the page tells it who it is.
type newcomer struct {
	ctx     context.Context
	drivers *drivers
	known   atomic.Pointer[machineSettings]     // with which the page is reached
	told    atomic.Pointer[settings.SetupState] // what it begins with

	turn  sync.Mutex
	leave func()                          // the network that is up
	taken atomic.Pointer[machineSettings] // it is a witness now
	over  func()                          // ends the page, if it does not end by itself
}

// setUp serves the set-up page until this machine is a witness, and returns its
// settings. A machine that is one, or knows how to become one, has no page.
func (g *guard) setUp(ctx context.Context, s *machineSettings, told settings.SetupState, d *drivers) (*machineSettings, error) {
	if there(nodeFile) {
		if len(told.Faults) > 0 {
			report("file", hw.HardwareProblem{Text: "cannot process the files on the boot partition (QUORATE): " + settings.FormatError(told.Faults), NextStep: "correct or delete the files on that partition"})
		}
		return s, nil
	}
	n := &newcomer{ctx: ctx, drivers: d}
	n.known.Store(s)
	n.told.Store(&told)
	if s.Join != "" {
		if err := n.enroll(); err != nil || there(nodeFile) {
			return s, err
		}
	} else if there(restoreDir) {
		if n.restoreFromBoot(); there(nodeFile) {
			return s, nil
		}
	}
	say("this machine is not set up yet. Open the setup page shown on the console in a browser, "+
		"or put a file %s on the boot partition (QUORATE)", settingsFile)
	g.proven.Store(true) // a new version can do no more here
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: settings.SetupSocket, Net: "unix"})
	if err != nil {
		return s, err
	}
	defer l.Close()
	if err := setFirewall([]port{{unix.IPPROTO_TCP, setupPort}}); err != nil {
		return s, err
	}
	n.connect()
	go n.listen(l)
	for n.taken.Load() == nil {
		if err := n.page(); ctx.Err() != nil {
			return s, ctx.Err()
		} else if n.taken.Load() == nil {
			say("the setup page stopped and will be restarted: %v", err)
			retry.Sleep(ctx, joinWait)
		}
	}
	s = n.taken.Load()
	if len(told.Faults) > 0 && there(bootDir, settingsFile) { // the page has mended it, and it may have a token
		if err := removeBoot([]string{filepath.Join(bootDir, settingsFile)}); err != nil {
			say("%v", err)
		}
	}
	sayFault("cannot reset the network configuration", clearNetwork())
	return s, errors.Join(os.RemoveAll(settings.BootstrapDir), closeFirewall(), unix.Sethostname([]byte(s.hostname())))
}

// page serves the page until that ends. An order that is under way goes on without it.
func (n *newcomer) page() error {
	ctx, end := context.WithCancel(n.ctx)
	defer end()
	n.turn.Lock()
	n.over = end
	n.turn.Unlock()
	err := call(ctx, "/bin/witnessd", "setup")
	n.turn.Lock()
	defer n.turn.Unlock()
	return err
}

func (n *newcomer) listen(l *net.UnixListener) {
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		go settings.ServeRequest(c, n.order)
	}
}

func (n *newcomer) order(order, text string) (string, error) {
	switch order {
	case settings.RequestState:
		raw, err := yaml.Marshal(n.told.Load())
		return string(raw), err
	case settings.RequestShow:
		return "", showOn(consoles(), text)
	case settings.RequestApply:
		n.turn.Lock()
		defer n.turn.Unlock()
		return "", n.take(text)
	}
	return "", fmt.Errorf("unknown request %q", order)
}

// connect brings up the network that is known, in the background: a cable may come any
// time, and the page says so until then.
func (n *newcomer) connect() {
	ctx, cancel := context.WithCancel(n.ctx)
	var done sync.WaitGroup
	done.Go(func() {
		for ctx.Err() == nil {
			s := &machineSettings{Settings: n.known.Load().Settings}
			n.known.Store(s)
			err := s.attend(ctx, n.drivers, never, func(address netip.Addr) {
				say("this machine has the address %s", address)
				s.keepTime(ctx)
			})
			if errors.As(err, new(*conflict)) && ctx.Err() == nil {
				n.giveUp("address", err.Error())
			}
		}
	})
	done.Go(func() { helpYourself(ctx) })
	n.leave = func() { cancel(); done.Wait() }
}

// take makes this machine a witness as these settings say. If that fails, nothing has
// changed. The old addresses stay until then, since the browser waits at one of them.
func (n *newcomer) take(text string) error {
	s, err := parseSettings([]byte(text))
	if err != nil {
		return err
	}
	if n.taken.Load() != nil {
		return errKnown
	}
	before, err := os.ReadFile(kept)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(n.ctx, takeTime, errNoNetwork)
	defer cancel()
	n.leave()
	if now := n.known.Load(); now.uplink.Load() != nil {
		if s.port = now.port; len(now.Address) == 0 && s.IsOnLink(now.uplink.Load().Address[0].Addr()) {
			s.InheritFromDHCP(&now.uplink.Load().Settings)
		}
	}
	err = n.become(ctx, s)
	cancel()
	if s.work.Wait(); err == nil {
		n.taken.Store(s)
		time.AfterFunc(pageTime, n.over)
		return nil
	}
	say("setup failed: %v", err)
	if before != nil {
		err = errors.Join(err, write(kept, before))
	} else if rerr := os.Remove(kept); !errors.Is(rerr, fs.ErrNotExist) {
		err = errors.Join(err, rerr)
	}
	err = errors.Join(err, clearNetwork())
	n.connect()
	return err
}

// become goes the way of a machine that finds these settings on its boot partition. They
// are kept before it joins: after a power cut it goes on by itself.
func (n *newcomer) become(ctx context.Context, s *machineSettings) error {
	address, err := s.network(ctx, n.drivers)
	if err != nil {
		return err
	}
	s.keepTime(ctx)
	if err := s.keep(); err != nil {
		return err
	}
	if s.Join == "" && there(settings.RestoreDir) {
		return s.restore(n.ctx, address)
	}
	if s.Join == "" {
		return copyNode(settings.BootstrapDir, configDir)
	}
	if err := s.reaches(ctx, address); err != nil {
		return err
	}
	if err := s.tryToJoin(ctx, address); err != nil {
		return err
	}
	s.Join = "" // it was good for once
	sayFault("cannot delete the used join token from the disk", s.keep())
	return nil
}

// there says whether a file is there.
func there(name ...string) bool {
	_, err := os.Stat(filepath.Join(name...))
	return err == nil
}
