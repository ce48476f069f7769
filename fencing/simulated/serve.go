package simulated

import (
	"crypto/rand"
	"crypto/subtle"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"
)

const serviceRoot = "/redfish/v1"

// maxRequest limits the size of a request body in bytes.
const maxRequest = 64 << 10

// newHandler returns the handler for the complete Redfish API, including the faults that stall or
// redirect requests.
func (b *BMC) newHandler() http.Handler {
	mux := http.NewServeMux()
	handlePublic := func(pattern string, h http.HandlerFunc) { mux.HandleFunc(pattern, h) }
	handleAuthenticated := func(pattern string, h http.HandlerFunc) { mux.Handle(pattern, b.requireLogin(h)) }

	handlePublic("GET /redfish", staticHandler(object{"v1": serviceRoot + "/"}))
	handlePublic("GET "+serviceRoot, b.serveRoot)
	handlePublic("POST "+serviceRoot+"/SessionService/Sessions", b.createSession)
	handleAuthenticated("GET "+serviceRoot+"/Managers/BMC", b.serveManager)
	handleAuthenticated("GET "+serviceRoot+"/SessionService", staticHandler(sessionServiceResource()))
	handleAuthenticated("GET "+serviceRoot+"/SessionService/Sessions", b.listSessions)
	handleAuthenticated("DELETE "+serviceRoot+"/SessionService/Sessions/{id}", b.deleteSession)
	handleAuthenticated("GET "+serviceRoot+"/Systems", b.listSystems)
	handleAuthenticated("GET "+serviceRoot+"/Systems/{id}", b.serveSystem)
	handleAuthenticated("GET "+serviceRoot+"/Systems/{id}/ResetActionInfo", b.serveActionInfo)
	handleAuthenticated("POST "+serviceRoot+"/Systems/{id}/Actions/ComputerSystem.Reset", b.serveReset)
	handleAuthenticated("GET "+serviceRoot+"/Chassis/{id}", b.serveChassis)
	handleAuthenticated("POST "+serviceRoot+"/Chassis/{id}/Actions/Chassis.Reset", b.serveReset)
	b.registerPDURoutes(handleAuthenticated)
	for path, resource := range b.staticResources() {
		handleAuthenticated("GET "+serviceRoot+path, func(w http.ResponseWriter, _ *http.Request) {
			if b.hasFault(NoAccounts) && strings.HasPrefix(path, "/AccountService") {
				writeJSON(w, http.StatusOK, []object{})
				return
			}
			writeJSON(w, http.StatusOK, resource)
		})
	}
	return b.withStallFaults(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		hasTrailingSlash := strings.HasSuffix(r.URL.Path, "/")
		if len(r.URL.Path) > 1 { // Only some clients end paths with a slash.
			r.URL.Path = strings.TrimSuffix(r.URL.Path, "/")
		}
		w.Header().Set("OData-Version", "4.0")
		if to := b.redirectTarget(hasTrailingSlash, r.URL.Path); to != "" {
			http.Redirect(w, r, to, http.StatusPermanentRedirect)
			return
		}
		mux.ServeHTTP(w, r)
	}))
}

// redirectTarget returns the URL to which an active fault redirects a request for path, or "" if
// the request is not redirected.
func (b *BMC) redirectTarget(hasTrailingSlash bool, path string) string {
	switch {
	case b.hasFault(RedirectSlash) && !hasTrailingSlash:
		return b.URL() + path + "/"
	case b.hasFault(RedirectPort):
		return "https://127.0.0.1:8080" + path
	}
	return ""
}

// requireLogin wraps a handler so that it runs only for authenticated requests. It also applies the
// faults that affect sessions and authenticated requests. The faults SessionLost and SessionStale
// drop all sessions at the first POST. The old tokens then get 401, or 429 with SessionStale.
func (b *BMC) requireLogin(next http.HandlerFunc) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if b.hasFault(Unavailable) {
			writeError(w, http.StatusServiceUnavailable, "ServiceTemporarilyUnavailable",
				"The service is temporarily unavailable. Retry in 30 seconds.")
			return
		}
		if r.Method == http.MethodPost {
			b.dropSessionsOnce()
		}
		if b.hasFault(SessionStale) && !b.isAuthenticated(r) {
			writeError(w, http.StatusTooManyRequests, "GeneralError", "Too many requests.")
			return
		}
		if b.hasFault(Unauthorized) || !b.isAuthenticated(r) {
			w.Header().Set("WWW-Authenticate", `Basic realm="simulated BMC"`)
			writeError(w, http.StatusUnauthorized, "NoValidSession",
				"There is no valid session established with the implementation.")
			return
		}
		next(w, r)
	})
}

// isAuthenticated reports whether a request has a valid session token or, if it has no token, the
// correct user name and password.
func (b *BMC) isAuthenticated(r *http.Request) bool {
	if token := r.Header.Get("X-Auth-Token"); token != "" {
		b.mu.Lock()
		defer b.mu.Unlock()
		for _, known := range b.sessions {
			if subtle.ConstantTimeCompare([]byte(known), []byte(token)) == 1 {
				return true
			}
		}
		return false
	}
	user, password, _ := r.BasicAuth()
	return b.isValidLogin(user, password)
}

// dropSessionsOnce deletes all sessions the first time that it is called while SessionLost or
// SessionStale is active.
func (b *BMC) dropSessionsOnce() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if (b.faults[SessionLost] || b.faults[SessionStale]) && !b.sessionsDropped {
		b.sessionsDropped = true
		clear(b.sessions)
	}
}

func (b *BMC) isValidLogin(user, password string) bool {
	return subtle.ConstantTimeCompare([]byte(user+"\x00"+password), []byte(b.config.User+"\x00"+b.config.Password)) == 1
}

// SessionCount returns the number of open sessions.
func (b *BMC) SessionCount() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.sessions)
}

func (b *BMC) createSession(w http.ResponseWriter, r *http.Request) {
	var login struct{ UserName, Password string }
	switch {
	case rejectIfMalformed(w, r, &login):
		return
	case b.hasFault(SessionsFull):
		writeError(w, http.StatusServiceUnavailable, "SessionLimitExceeded",
			"RAC0218: The maximum number of user sessions is reached.")
		return
	case b.hasFault(Unauthorized) || !b.isValidLogin(login.UserName, login.Password):
		writeError(w, http.StatusUnauthorized, "NoValidSession", "The user name or password is wrong.")
		return
	}
	token := rand.Text()
	b.mu.Lock()
	b.lastSessionID++
	id := fmt.Sprint(b.lastSessionID)
	b.sessions[id] = token
	b.mu.Unlock()
	w.Header().Set("X-Auth-Token", token)
	w.Header().Set("Location", serviceRoot+"/SessionService/Sessions/"+id)
	writeJSON(w, http.StatusCreated, sessionResource(id, b.config.User))
}

func (b *BMC) deleteSession(w http.ResponseWriter, r *http.Request) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, ok := b.sessions[r.PathValue("id")]; !ok {
		notFound(w, r)
		return
	}
	delete(b.sessions, r.PathValue("id"))
	w.WriteHeader(http.StatusNoContent)
}

// serveReset handles the reset action of a system or chassis. It applies and records the command,
// activates the faults that begin after an action, and responds.
func (b *BMC) serveReset(w http.ResponseWriter, r *http.Request) {
	var action struct{ ResetType string }
	if rejectIfMalformed(w, r, &action) {
		return
	}
	b.mu.Lock()
	m := b.findMachine(r.PathValue("id"))
	if m == nil {
		b.mu.Unlock()
		notFound(w, r)
		return
	}
	ifMatch := r.Header.Get("If-Match")
	status, message := b.applyReset(m, action.ResetType, ifMatch)
	b.vanishedAfterPost = b.faults[VanishAfterPost]
	b.stalledAfterPost = b.faults[StallAfterPost]
	c := Command{System: m.ID, ResetType: action.ResetType, IfMatch: ifMatch, Status: status, At: time.Now()}
	if b.faults[StallPost] {
		c.Status = 0
	}
	b.commands = append(b.commands, c)
	b.mu.Unlock()
	b.config.Logger.Info("action", "system", c.System, "reset_type", c.ResetType, "status", c.Status)
	if status == http.StatusAccepted {
		w.Header().Set("Location", serviceRoot+"/TaskService/Tasks/1")
	}
	b.writeActionResult(w, r, status, message)
}

// rejectIfMalformed decodes the JSON request body. If that fails, it responds with 400 and returns
// true.
func rejectIfMalformed(w http.ResponseWriter, r *http.Request, into any) bool {
	err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRequest)).Decode(into)
	if err != nil {
		writeError(w, http.StatusBadRequest, "MalformedJSON", "The request body was malformed JSON.")
	}
	return err != nil
}

// writeActionResult responds to an action with the status, and with the message if the status is an
// error. It first blocks while StallPost is active.
func (b *BMC) writeActionResult(w http.ResponseWriter, r *http.Request, status int, message string) {
	b.waitWhileStalled(r.Context().Done(), func() bool { return b.faults[StallPost] })
	if status < 300 {
		w.WriteHeader(status)
		return
	}
	writeError(w, status, "GeneralError", message)
}

func notFound(w http.ResponseWriter, r *http.Request) {
	writeError(w, http.StatusNotFound, "ResourceMissingAtURI", "The resource at the URI "+r.URL.Path+" was not found.")
}

// writeError responds with a Redfish error. The id is a message ID of the Base registry.
func writeError(w http.ResponseWriter, status int, id, message string) {
	id = "Base.1.18." + id
	writeJSON(w, status, object{"error": object{
		"code": id, "message": message,
		"@Message.ExtendedInfo": []object{{"MessageId": id, "Message": message, "Severity": "Critical"}},
	}})
}

// staticHandler returns a handler that always responds with resource.
func staticHandler(resource object) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, http.StatusOK, resource) }
}

func writeJSON(w http.ResponseWriter, status int, resource any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(resource) // An error means that the client has disconnected.
}
