package simulated

import (
	"encoding/json"
	"net/http"
	"slices"
	"time"
)

// ControlHandler returns an HTTP API with which another process can set faults and power states.
// The API requires no login, so serve it only on a loopback address.
//
//	GET  /control/fault  {"faults":["lie"],"delay":"0s","known":["stall-connect",…]}
//	POST /control/fault  {"faults":["lie"],"delay":"2s"}
//	GET  /control/power  {"systems":{"1":"On"},"commands":[…]}
//	POST /control/power  {"system":"1","power":"Off"}
//
// POST /control/fault replaces all faults, so an empty list makes the BMC healthy. The delay is
// optional. GET /control/power returns the real state of each machine. POST /control/power changes
// that state at once, without running the hooks.
func (b *BMC) ControlHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /control/fault", b.getFault)
	mux.HandleFunc("POST /control/fault", b.postFault)
	mux.HandleFunc("GET /control/power", b.getPower)
	mux.HandleFunc("POST /control/power", b.postPower)
	return mux
}

// getFault responds with the active faults, the power delay, and all known faults.
func (b *BMC) getFault(w http.ResponseWriter, _ *http.Request) {
	b.mu.Lock()
	delay := b.powerDelay
	b.mu.Unlock()
	active := append([]Fault{}, b.ActiveFaults()...) // An empty list must encode as [], not null.
	writeJSON(w, http.StatusOK, object{"faults": active, "delay": delay.String(), "known": AllFaults()})
}

// postFault replaces the active faults, optionally sets the power delay, and responds like
// getFault.
func (b *BMC) postFault(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Faults []Fault `json:"faults"`
		Delay  string  `json:"delay"`
	}
	if !decodeControlRequest(w, r, &body) {
		return
	}
	if body.Delay != "" {
		delay, err := time.ParseDuration(body.Delay)
		if err != nil || delay < 0 {
			http.Error(w, "delay: must be a duration such as 2s", http.StatusBadRequest)
			return
		}
		b.SetPowerDelay(delay)
	}
	if err := b.SetFaults(body.Faults...); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	b.getFault(w, r)
}

// getPower responds with the real power state of every system and outlet, and the commands received
// so far.
func (b *BMC) getPower(w http.ResponseWriter, _ *http.Request) {
	systems := map[string]string{}
	for _, m := range append(slices.Clone(b.systems), b.outlets...) {
		systems[m.ID] = b.Power(m.ID)
	}
	writeJSON(w, http.StatusOK, object{"systems": systems, "commands": append([]Command{}, b.Commands()...)})
}

// postPower sets the power state of one system, and responds like getPower.
func (b *BMC) postPower(w http.ResponseWriter, r *http.Request) {
	var body struct {
		System string `json:"system"`
		Power  string `json:"power"`
	}
	if !decodeControlRequest(w, r, &body) {
		return
	}
	if err := b.SetPower(body.System, body.Power); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	b.getPower(w, r)
}

// decodeControlRequest decodes the JSON request body, and reports whether it is valid. If the body
// is invalid or has unknown fields, the function responds with 400.
func decodeControlRequest(w http.ResponseWriter, r *http.Request, into any) bool {
	d := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRequest))
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		http.Error(w, "invalid JSON in the request body: "+err.Error(), http.StatusBadRequest)
		return false
	}
	return true
}
