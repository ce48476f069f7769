package simulated

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"
	"uuid"
)

// These are the PowerState values that a system reports (DSP0268).
const (
	On          = "On"
	Off         = "Off"
	PoweringOn  = "PoweringOn"
	PoweringOff = "PoweringOff"
)

// System describes one machine behind the BMC.
type System struct {
	// ID is the last element of the path. It defaults to the system's position, starting at "1".
	ID           string
	UUID         string // The default is a random UUID.
	SerialNumber string
	HostName     string
	Power        string // Power is the initial state, On or Off. The default is On.
	// AllowableValues are the supported reset types. The default is On and ForceOff. If ActionInfo
	// is true, they are listed in an ActionInfo resource instead of the system resource.
	AllowableValues []string
	ActionInfo      bool
	ChassisReset    bool // ChassisReset moves the reset action from the system to its chassis.

	// Overrides replaces properties of the system resource, and a nil value removes the property.
	// OverridesWhenOff does the same, but only while the system is off.
	Overrides, OverridesWhenOff map[string]any
	// Needs is the ID of another system. While that system is off, reads of this one return 503.
	Needs  string
	Silent bool // Silent makes reads of this system hang.
}

// Config describes a simulated BMC. The zero value is a BMC with one running system.
type Config struct {
	Listen      string // Listen is the TCP address. The default is 127.0.0.1:0.
	InMemory    bool   // InMemory replaces the socket with [BMC.Dial], which tests in virtual time need.
	User        string // The default is "admin".
	Password    string // The default is "password".
	Role        string // Role is the user's role: Administrator, Operator (the default) or ReadOnly.
	Systems     []System
	PDUs        []PDU
	Certificate *tls.Certificate // By default, New creates a self-signed certificate.

	SharedChassis bool          // SharedChassis puts all systems into the first system's chassis, like blades.
	ResponseDelay time.Duration // ResponseDelay is the delay of the fault SlowResponses. The default is 10 s.

	// PowerDelay is the time between a command and its effect on the machine.
	PowerDelay time.Duration
	// OnPowerOff and OnPowerOn are called when a system powers off or on, before the new state is
	// reported. If a hook returns an error, the system keeps its previous state. The context is
	// canceled when Run ends.
	OnPowerOff, OnPowerOn func(ctx context.Context, system string) error

	Logger *slog.Logger // By default, nothing is logged.
}

// BMC is a simulated baseboard management controller. All methods are safe for concurrent use.
type BMC struct {
	config   Config
	cert     tls.Certificate
	listener net.Listener
	bootTime time.Time // bootTime is reported as LastResetTime.

	mu                sync.Mutex
	faultsChanged     chan struct{} // faultsChanged is closed and replaced whenever the faults change.
	faults            map[Fault]bool
	vanishedAfterPost bool // vanishedAfterPost means that every connection is dropped.
	stalledAfterPost  bool // stalledAfterPost means that no request gets a response.
	powerDelay        time.Duration
	systems           []*machine
	outlets           []*machine
	sessions          map[string]string // sessions maps session IDs to tokens.
	lastSessionID     int
	sessionsDropped   bool // sessionsDropped is true once SessionLost or SessionStale has taken effect.
	commands          []Command

	connections int             // connections counts the accepted connections.
	runCtx      context.Context // runCtx is the context of Run. It is nil before Run starts.
	stopped     bool            // stopped is true once Run is shutting down.
	transitions sync.WaitGroup  // transitions tracks the power changes in progress.
}

// New creates a BMC and binds its address, so that URL is known at once. It does not start serving.
// The caller must call Run, or Close to release the address.
func New(c Config) (*BMC, error) {
	c.Listen = cmp.Or(c.Listen, "127.0.0.1:0")
	c.User = cmp.Or(c.User, "admin")
	c.Password = cmp.Or(c.Password, "password")
	c.Role = cmp.Or(c.Role, "Operator")
	c.ResponseDelay = cmp.Or(c.ResponseDelay, 10*time.Second)
	c.Systems = slices.Clone(c.Systems)
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if len(c.Systems) == 0 {
		c.Systems = []System{{}}
	}
	b := &BMC{
		config: c, powerDelay: c.PowerDelay,
		bootTime:      time.Now().Add(-24 * time.Hour),
		faultsChanged: make(chan struct{}), faults: map[Fault]bool{}, sessions: map[string]string{},
	}
	if err := errors.Join(b.addSystems(), b.addPDUs()); err != nil {
		return nil, err
	}
	var err error
	if c.Certificate != nil {
		b.cert = *c.Certificate
	} else if b.cert, err = newSelfSignedCert(); err != nil {
		return nil, fmt.Errorf("simulated BMC: cannot create a certificate: %w", err)
	}
	if c.InMemory {
		b.listener = &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
	} else if b.listener, err = net.Listen("tcp", c.Listen); err != nil {
		return nil, fmt.Errorf("simulated BMC: %w", err)
	}
	return b, nil
}

// addSystems creates a machine for each configured system, with the defaults applied. It rejects
// duplicate IDs and invalid initial states.
func (b *BMC) addSystems() error {
	for i, s := range b.config.Systems {
		if s.ID == "" {
			s.ID = fmt.Sprint(i + 1)
		}
		s.Power = cmp.Or(s.Power, On)
		if s.UUID == "" {
			s.UUID = uuid.NewV4().String()
		}
		if s.AllowableValues == nil {
			s.AllowableValues = []string{On, "ForceOff"}
		}
		if b.findMachine(s.ID) != nil || (s.Power != On && s.Power != Off) {
			return fmt.Errorf("simulated BMC: system %q is defined twice, or its initial state is neither On nor Off",
				s.ID)
		}
		b.systems = append(b.systems, &machine{System: s, on: s.Power == On, reported: s.Power})
	}
	return nil
}

// Run serves until ctx is canceled. It then drops every connection, like a BMC that loses power,
// and waits for running hooks. Run can be called only once.
func (b *BMC) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	b.mu.Lock()
	if b.runCtx != nil {
		b.mu.Unlock()
		return errors.New("simulated BMC: Run was called twice")
	}
	b.runCtx = ctx
	b.mu.Unlock()

	server := &http.Server{
		Handler:           b.newHandler(),
		TLSConfig:         &tls.Config{Certificates: []tls.Certificate{b.cert}, MinVersion: tls.VersionTLS12},
		ReadHeaderTimeout: time.Minute,
		ErrorLog:          slog.NewLogLogger(b.config.Logger.Handler(), slog.LevelDebug),
	}
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		<-ctx.Done()
		_ = server.Close() // This only unblocks ServeTLS below.
	}()
	err := server.ServeTLS(&faultListener{Listener: b.listener, bmc: b}, "", "")
	cancel()
	<-stopped
	b.mu.Lock()
	b.stopped = true // No transition starts after this point.
	b.mu.Unlock()
	b.transitions.Wait()
	if errors.Is(err, http.ErrServerClosed) || errors.Is(err, net.ErrClosed) {
		return nil
	}
	return fmt.Errorf("simulated BMC: %w", err)
}

// Close releases the address of a BMC that is not running. A running one is stopped by the context
// of Run.
func (b *BMC) Close() error { return b.listener.Close() }

// URL returns the BMC's base URL, in the form https://address:port.
func (b *BMC) URL() string { return "https://" + b.listener.Addr().String() }

// Fingerprint returns the SHA-256 hash of the BMC's certificate in hexadecimal.
func (b *BMC) Fingerprint() string {
	sum := sha256.Sum256(b.cert.Certificate[0])
	return hex.EncodeToString(sum[:])
}

// CertificatePEM returns the BMC's certificate in PEM format, for use as a CA file.
func (b *BMC) CertificatePEM() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: b.cert.Certificate[0]})
}

// Certificate returns the BMC's parsed certificate.
func (b *BMC) Certificate() (*x509.Certificate, error) {
	return x509.ParseCertificate(b.cert.Certificate[0])
}
