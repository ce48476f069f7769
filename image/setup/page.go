// Package setup is the page on which a new appliance is told who it is. It is served
// by the machine itself, for whoever can read its screen, until it is a witness.
package setup

import (
	"context"
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/internal/pki"
)

// Machine is the appliance as its first process lets the page have it.
type Machine interface {
	// State returns what the machine was told already, and what is wrong in it.
	State(ctx context.Context) (*settings.SetupState, error)
	// ShowOnConsoles writes a text to every console.
	ShowOnConsoles(ctx context.Context, text string) error
	// Apply gives the machine its settings and makes it a witness: one that joins, or
	// the one that was founded. After an error it is as it was before.
	Apply(ctx context.Context, s *settings.Settings) error
}

// Server serves the page.
type Server struct {
	Machine Machine
	// Bootstrap prepares a new cluster with this machine as its first witness at address,
	// and returns the owner's identity as a ZIP file.
	Bootstrap func(ctx context.Context, s *settings.Settings, address string) ([]byte, error)
	// RestoreDir is the folder in which the machine looks for a backup when it takes its settings.
	RestoreDir string

	address func() netip.Addr // of this machine; tests have their own

	lock    lock
	turn    sync.Mutex // one order at a time
	founded map[string]string
	over    chan struct{} // closed when the machine is a witness
}

//go:embed page.html
var html string

// policy lets the page use what is in it, and nothing else.
var policy = fmt.Sprintf("default-src 'none'; style-src %s; script-src %s; img-src data:; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
	digest("style"), digest("script"))

func digest(tag string) string {
	_, rest, _ := strings.Cut(html, "<"+tag+">")
	text, _, _ := strings.Cut(rest, "</"+tag+">")
	sum := sha256.Sum256([]byte(text))
	return "'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
}

// order is what the browser sends.
type order struct {
	Code      string            `json:"code"`
	Bootstrap bool              `json:"found"`   // a new cluster, rather than to join one
	Restore   bool              `json:"restore"` // the backup that was uploaded
	Settings  map[string]string `json:"settings"`
}

// answer is what it gets.
type answer struct {
	Errors     settings.ValidationErrors `json:"faults,omitempty"`
	Settings   map[string]string         `json:"settings,omitempty"`
	Interfaces []card                    `json:"cards,omitempty"`
	Name       string                    `json:"name,omitempty"`
}

const longest = 64 << 10 // bytes of an order

// addressHeader tells the page, beside the identity, which address the first witness has.
const addressHeader = "Quorate-Address"

func (p *Server) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		_, _ = w.Write([]byte(html))
	})
	mux.HandleFunc("POST /open", p.guarded(p.open))
	mux.HandleFunc("POST /identity", p.guarded(p.identity))
	mux.HandleFunc("POST /take", p.guarded(p.take))
	mux.HandleFunc("PUT /restore/{file}", p.upload)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", policy)
		h.Set("Cache-Control", "no-store")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("X-Content-Type-Options", "nosniff")
		mux.ServeHTTP(w, r)
	})
}

// guarded lets only orders with the code through.
func (p *Server) guarded(f func(http.ResponseWriter, *http.Request, *order)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var o order
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, longest)).Decode(&o); err != nil {
			reply(w, http.StatusBadRequest, answer{Errors: settings.ValidationErrors{{Text: "invalid setup request: " + err.Error()}}})
			return
		}
		if p.admits(w, r, o.Code) {
			f(w, r, &o)
		}
	}
}

// admits says whether a code is right, and answers if it is not.
func (p *Server) admits(w http.ResponseWriter, r *http.Request, code string) bool {
	from, _ := netip.ParseAddrPort(r.RemoteAddr)
	switch err := p.lock.try(from.Addr().Unmap(), code, time.Now()); {
	case errors.Is(err, errWait):
		reply(w, http.StatusTooManyRequests, answer{Errors: settings.ValidationErrors{{Setting: "code", Text: err.Error()}}})
	case err != nil:
		reply(w, http.StatusForbidden, answer{Errors: settings.ValidationErrors{{Setting: "code", Text: err.Error()}}})
	default:
		return true
	}
	return false
}

func reply(w http.ResponseWriter, status int, a answer) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(a)
}

func refuse(w http.ResponseWriter, err error) {
	reply(w, http.StatusUnprocessableEntity, answer{Errors: settings.AsValidationErrors(err)})
}

// open returns what is known, to begin with.
func (p *Server) open(w http.ResponseWriter, r *http.Request, _ *order) {
	now, err := p.Machine.State(r.Context())
	if err != nil {
		refuse(w, err)
		return
	}
	reply(w, http.StatusOK, answer{Settings: now.Texts, Errors: now.Faults, Interfaces: cards()})
}

// check returns the settings of an order, or every fault. own is the address that the
// machine has now.
func (o *order) check(own netip.Addr) (*settings.Settings, error) {
	texts := maps.Clone(o.Settings)
	if o.Bootstrap || o.Restore {
		delete(texts, "join")
	}
	s, err := settings.ParseMap(texts)
	if s == nil {
		return nil, err
	}
	faults := settings.AsValidationErrors(err)
	if faults.ForSetting("name") == "" && s.Name == "" {
		faults = append(faults, settings.ValidationError{Setting: "name", Text: "a name is required. Choose a name that no witness has used before. It cannot be changed later"})
	}
	if !o.Bootstrap && !o.Restore && faults.ForSetting("join") == "" {
		if _, err := pki.ParseJoinToken(s.Join); err != nil {
			faults = append(faults, settings.ValidationError{Setting: "join", Text: err.Error()})
		}
	}
	if len(s.Address) == 0 && faults.ForSetting("address") == "" {
		moves := s.VLAN != 0 || len(s.Bond) > 0 || s.Interface != ""
		switch {
		case moves && o.Bootstrap:
			faults = append(faults, settings.ValidationError{Setting: "address", Text: "enter a static address. The certificate of the first witness contains its address, " +
				"and DHCP may assign a different address on another interface or VLAN"})
		case !moves && (!own.IsValid() || own.IsLinkLocalUnicast()):
			faults = append(faults, settings.ValidationError{Setting: "address", Text: "enter a static address, because no DHCP server has assigned an address to this machine"})
		}
	}
	if len(faults) > 0 {
		return nil, faults
	}
	return s, nil
}

// identity prepares a new cluster. The machine does not change: whoever loses the
// answer asks again.
func (p *Server) identity(w http.ResponseWriter, r *http.Request, o *order) {
	p.turn.Lock()
	defer p.turn.Unlock()
	o.Bootstrap = true
	s, err := o.check(p.address())
	if err != nil {
		refuse(w, err)
		return
	}
	address := p.address()
	if len(s.Address) > 0 {
		address = s.Address[0].Addr()
	}
	file, err := p.Bootstrap(r.Context(), s, address.String())
	if err != nil {
		refuse(w, err)
		return
	}
	p.founded = o.Settings
	w.Header().Set("Content-Type", "application/zip")
	w.Header().Set(addressHeader, address.String())
	_, _ = w.Write(file)
}

// take makes the machine a witness, and ends the page if that works.
func (p *Server) take(w http.ResponseWriter, r *http.Request, o *order) {
	p.turn.Lock()
	defer p.turn.Unlock()
	s, err := o.check(p.address())
	if err == nil && o.Bootstrap && !maps.Equal(p.founded, o.Settings) {
		err = errors.New("the settings changed after you downloaded the admin credentials. Download the credentials again")
	}
	if err == nil {
		err = p.stage(o)
	}
	if err == nil {
		// A browser that gives up does not leave the machine half way.
		err = p.Machine.Apply(context.WithoutCancel(r.Context()), s)
	}
	_ = os.RemoveAll(p.RestoreDir) // a key is kept for one attempt; the machine removes it, too
	if err != nil {
		refuse(w, err)
		return
	}
	reply(w, http.StatusOK, answer{Name: s.Name})
	select {
	case <-p.over:
	default:
		close(p.over)
	}
}
