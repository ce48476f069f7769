// Package setup serves the web page on which an operator configures a new appliance. The machine
// serves the page until it has become a witness. Every action requires the setup code that the
// console of the machine shows.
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

// Machine is the set of operations that the init process of the appliance offers to the setup page.
type Machine interface {
	// State returns the settings that the machine has already received, and their errors.
	State(ctx context.Context) (*settings.SetupState, error)
	// ShowOnConsoles writes a text to every console.
	ShowOnConsoles(ctx context.Context, text string) error
	// Apply gives the machine its settings and makes it a witness, which either joins a cluster or
	// is the first witness of the bootstrapped cluster. After an error, the machine is unchanged.
	Apply(ctx context.Context, s *settings.Settings) error
}

// Server serves the setup page.
type Server struct {
	Machine Machine
	// Bootstrap prepares a new witness cluster with this machine as its first witness at address,
	// and returns the admin credentials as a ZIP file.
	Bootstrap func(ctx context.Context, s *settings.Settings, address string) ([]byte, error)
	// RestoreDir is the directory in which the machine looks for a backup when it applies its
	// settings.
	RestoreDir string

	address func() netip.Addr // address returns the current address of this machine. Tests replace it.

	verifier codeVerifier
	mu       sync.Mutex // mu serializes the requests that change state.
	// bootstrapSettings are the settings of the last successful Bootstrap.
	bootstrapSettings map[string]string
	done              chan struct{} // done is closed when the machine has become a witness.
}

//go:embed page.html
var pageHTML string

// contentSecurityPolicy allows the page to use its own inline style and script, and no external
// content.
var contentSecurityPolicy = fmt.Sprintf("default-src 'none'; style-src %s; script-src %s; img-src data:; connect-src "+
	"'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
	hashInlineElement("style"), hashInlineElement("script"))

// hashInlineElement returns the Content-Security-Policy hash of the content of the page's first
// element with the given tag.
func hashInlineElement(tag string) string {
	_, rest, _ := strings.Cut(pageHTML, "<"+tag+">")
	text, _, _ := strings.Cut(rest, "</"+tag+">")
	sum := sha256.Sum256([]byte(text))
	return "'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
}

// setupRequest is the JSON body that the browser sends.
type setupRequest struct {
	Code string `json:"code"`
	// Bootstrap creates a new witness cluster instead of joining one.
	Bootstrap bool              `json:"found"`
	Restore   bool              `json:"restore"` // Restore restores the backup that was uploaded before.
	Settings  map[string]string `json:"settings"`
}

// setupResponse is the JSON body that the browser receives.
type setupResponse struct {
	Errors     settings.ValidationErrors `json:"faults,omitempty"`
	Settings   map[string]string         `json:"settings,omitempty"`
	Interfaces []networkInterface        `json:"cards,omitempty"`
	Name       string                    `json:"name,omitempty"`
}

// maxRequestBytes limits the JSON body of a request.
const maxRequestBytes = 64 << 10

// addressHeader accompanies the admin credentials, and tells the browser the address of the first
// witness.
const addressHeader = "Quorate-Address"

// newHandler returns the routes of the setup page. It adds security headers to every response.
func (p *Server) newHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		_, _ = w.Write([]byte(pageHTML))
	})
	mux.HandleFunc("POST /open", p.requireCode(p.handleOpen))
	mux.HandleFunc("POST /identity", p.requireCode(p.handleIdentity))
	mux.HandleFunc("POST /take", p.requireCode(p.handleApply))
	mux.HandleFunc("PUT /restore/{file}", p.handleUpload)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", contentSecurityPolicy)
		h.Set("Cache-Control", "no-store")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("X-Content-Type-Options", "nosniff")
		mux.ServeHTTP(w, r)
	})
}

// requireCode returns a handler that decodes a setupRequest, and calls handle only if the request
// has the correct setup code.
func (p *Server) requireCode(handle func(http.ResponseWriter, *http.Request, *setupRequest)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var request setupRequest
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRequestBytes)).Decode(&request); err != nil {
			writeResponse(w, http.StatusBadRequest, setupResponse{
				Errors: settings.ValidationErrors{{Text: "invalid setup request: " + err.Error()}},
			})
			return
		}
		if p.authenticate(w, r, request.Code) {
			handle(w, r, &request)
		}
	}
}

// authenticate reports whether code is the valid setup code. If it returns false, it has written an
// error response.
func (p *Server) authenticate(w http.ResponseWriter, r *http.Request, code string) bool {
	from, _ := netip.ParseAddrPort(r.RemoteAddr)
	switch err := p.verifier.checkCode(from.Addr().Unmap(), code, time.Now()); {
	case errors.Is(err, errRetryTooSoon):
		writeResponse(w, http.StatusTooManyRequests, setupResponse{
			Errors: settings.ValidationErrors{{Setting: "code", Text: err.Error()}},
		})
	case err != nil:
		writeResponse(w, http.StatusForbidden, setupResponse{
			Errors: settings.ValidationErrors{{Setting: "code", Text: err.Error()}},
		})
	default:
		return true
	}
	return false
}

func writeResponse(w http.ResponseWriter, status int, response setupResponse) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(response)
}

// writeError responds with status 422 and err as a list of validation errors.
func writeError(w http.ResponseWriter, err error) {
	writeResponse(w, http.StatusUnprocessableEntity, setupResponse{Errors: settings.AsValidationErrors(err)})
}

// handleOpen responds with the initial content of the form: the settings that the machine already
// has, their errors, and the network interfaces.
func (p *Server) handleOpen(w http.ResponseWriter, r *http.Request, _ *setupRequest) {
	state, err := p.Machine.State(r.Context())
	if err != nil {
		writeError(w, err)
		return
	}
	writeResponse(w, http.StatusOK, setupResponse{
		Settings:   state.Settings,
		Errors:     state.Errors,
		Interfaces: listInterfaces(),
	})
}

// parseSettings returns the validated settings of the request, or all their errors. In addition to
// the general rules, it requires a name, a join token unless the request bootstraps or restores a
// cluster, and a static address if DHCP does not provide a usable one. currentAddress is the
// address that the machine has now.
func (o *setupRequest) parseSettings(currentAddress netip.Addr) (*settings.Settings, error) {
	texts := maps.Clone(o.Settings)
	if o.Bootstrap || o.Restore {
		delete(texts, "join")
	}
	s, err := settings.ParseMap(texts)
	if s == nil {
		return nil, err
	}
	errs := settings.AsValidationErrors(err)
	if errs.ForSetting("name") == "" && s.Name == "" {
		errs = append(errs, settings.ValidationError{
			Setting: "name",
			Text:    "a name is required. Choose a name that no witness has used before. It cannot be changed later",
		})
	}
	if !o.Bootstrap && !o.Restore && errs.ForSetting("join") == "" {
		if _, err := pki.ParseJoinToken(s.Join); err != nil {
			errs = append(errs, settings.ValidationError{Setting: "join", Text: err.Error()})
		}
	}
	if len(s.Address) == 0 && errs.ForSetting("address") == "" {
		changesInterface := s.VLAN != 0 || len(s.Bond) > 0 || s.Interface != ""
		switch {
		case changesInterface && o.Bootstrap:
			errs = append(errs, settings.ValidationError{
				Setting: "address",
				Text: "enter a static address. The first witness cannot use DHCP if you select an interface, bond or " +
					"VLAN",
			})
		case !changesInterface && (!currentAddress.IsValid() || currentAddress.IsLinkLocalUnicast()):
			errs = append(errs, settings.ValidationError{
				Setting: "address",
				Text:    "enter a static address, because no DHCP server has assigned an address to this machine",
			})
		}
	}
	if len(errs) > 0 {
		return nil, errs
	}
	return s, nil
}

// handleIdentity prepares a new witness cluster, and responds with its admin credentials as a ZIP
// file. The machine is not reconfigured yet, so a client that loses the response can repeat the
// request.
func (p *Server) handleIdentity(w http.ResponseWriter, r *http.Request, request *setupRequest) {
	p.mu.Lock()
	defer p.mu.Unlock()
	request.Bootstrap = true
	s, err := request.parseSettings(p.address())
	if err != nil {
		writeError(w, err)
		return
	}
	address := p.address()
	if len(s.Address) > 0 {
		address = s.Address[0].Addr()
	}
	file, err := p.Bootstrap(r.Context(), s, address.String())
	if err != nil {
		writeError(w, err)
		return
	}
	p.bootstrapSettings = request.Settings
	w.Header().Set("Content-Type", "application/zip")
	w.Header().Set(addressHeader, address.String())
	_, _ = w.Write(file)
}

// handleApply applies the settings, which makes the machine a witness, and stops the server if that
// succeeds. To bootstrap a cluster, the operator must first have downloaded the admin credentials
// for the same settings. The machine restores a backup if it finds one in RestoreDir, so
// prepareRestoreDir keeps that directory only for a request to restore.
func (p *Server) handleApply(w http.ResponseWriter, r *http.Request, request *setupRequest) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s, err := request.parseSettings(p.address())
	if err == nil && request.Bootstrap && !maps.Equal(p.bootstrapSettings, request.Settings) {
		err = errors.New("the settings changed after you downloaded the admin credentials. " +
			"Download the credentials again")
	}
	if err == nil {
		err = p.prepareRestoreDir(request)
	}
	if err == nil {
		// A browser that disconnects must not leave the machine half configured.
		err = p.Machine.Apply(context.WithoutCancel(r.Context()), s)
	}
	_ = os.RemoveAll(p.RestoreDir) // A backup key is kept for one attempt only. Init also removes it.
	if err != nil {
		writeError(w, err)
		return
	}
	writeResponse(w, http.StatusOK, setupResponse{Name: s.Name})
	select {
	case <-p.done:
	default:
		close(p.done)
	}
}
