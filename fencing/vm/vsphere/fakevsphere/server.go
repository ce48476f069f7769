package fakevsphere

import (
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// These are the credentials that the server accepts, and the instance UUID of its VM.
const (
	User     = "fence@vsphere.local"
	Password = "s3cret-vsphere"
	UUID     = "5012a3b4-c5d6-e7f8-0912-a3b4c5d6e7f8"
)

const sessionCookie = "vmware_soap_session"

// Server is an http.Handler for the SOAP API of a [Platform].
type Server struct {
	mu       sync.Mutex
	platform *Platform
	// isLoggedIn has an entry for each cookie. As in vSphere, the first response sets the cookie.
	isLoggedIn       []bool
	lastSearchAt     time.Time
	operatorsStopped bool
}

// New returns a server that is not listening yet.
func New(options Options) *Server { return &Server{platform: newPlatform(options)} }

// Listen serves the API without TLS on a loopback port. The caller closes the result.
func (s *Server) Listen() *httptest.Server { return httptest.NewServer(s) }

// Settings returns the settings of a device for the server at the given URL.
func Settings(url string) map[string]string {
	return map[string]string{"url": url, "insecure": "true", "user": User, "password": Password, "uuid": UUID}
}

// Do calls change with the current state of the platform.
func (s *Server) Do(change func(*Platform)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.platform.advanceTo(time.Now())
	change(s.platform)
}

// Schedule calls change after a delay, unless [Server.StopOperators] is called before.
func (s *Server) Schedule(delay time.Duration, change func(*Platform)) {
	s.Do(func(p *Platform) {
		p.scheduleEvent(delay, func() {
			if !s.operatorsStopped {
				change(p)
			}
		})
	})
}

// StopOperators cancels the changes from [Server.Schedule]. Tasks and HA restarts continue.
func (s *Server) StopOperators() { s.Do(func(*Platform) { s.operatorsStopped = true }) }

// CouldWriteSince reports whether the VM was running or suspended at any time since the given time.
// It ignores a start by an operator that the API could not yet show when the last reading began.
func (s *Server) CouldWriteSince(since time.Time) (could bool) {
	s.Do(func(p *Platform) {
		could = slices.ContainsFunc(p.runs, func(r *run) bool {
			hasEnded := !r.end.IsZero() && !r.end.After(since)
			return !hasEnded && !r.visibleAt.After(s.lastSearchAt)
		})
	})
	return could
}

// Trace returns the events so far, one per line.
func (s *Server) Trace() (trace string) {
	s.Do(func(p *Platform) { trace = strings.Join(p.trace, "\n") })
	return trace
}

// ExpireSessions ends all sessions, as a restart of vCenter does.
func (s *Server) ExpireSessions() { s.Do(func(*Platform) { clear(s.isLoggedIn) }) }

// HasSession reports whether any client is logged in.
func (s *Server) HasSession() (has bool) {
	s.Do(func(*Platform) { has = slices.Contains(s.isLoggedIn, true) })
	return has
}

// ServeHTTP answers one SOAP call.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	raw, err := io.ReadAll(io.LimitReader(r.Body, 1<<20))
	if err != nil || r.URL.Path != "/sdk" {
		http.NotFound(w, r)
		return
	}
	request := textBetween(string(raw), "<Body>", "</Body>")
	method := textBetween(request, "<", ` xmlns="urn:vim25">`)
	var result string
	var failure fault
	s.Do(func(p *Platform) {
		// A reading begins with a search. A search that the client has given up is not a reading.
		if method == "FindAllByUuid" && r.Context().Err() == nil {
			s.lastSearchAt = p.now
		}
		result, failure = s.answerCall(s.findSession(w, r), method, request)
	})

	w.Header().Set("Content-Type", "text/xml; charset=utf-8")
	body := "<" + method + `Response xmlns="urn:vim25">` + result + "</" + method + "Response>"
	if failure.kind != "" {
		w.WriteHeader(http.StatusInternalServerError)
		body = "<soapenv:Fault><faultcode>ServerFaultCode</faultcode><faultstring></faultstring><detail>" +
			typedElement(failure.kind+"Fault", failure.kind, failure.fields) + "</detail></soapenv:Fault>"
	}
	_, _ = io.WriteString(w, Envelope(body))
}

// Envelope returns a SOAP response with the given body.
func Envelope(body string) string {
	return `<soapenv:Envelope xmlns:soapenv="http://schemas.xmlsoap.org/soap/envelope/" ` +
		`xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"><soapenv:Body>` + body +
		"</soapenv:Body></soapenv:Envelope>"
}

// findSession returns the index of the request's session, and creates the session if necessary.
func (s *Server) findSession(w http.ResponseWriter, r *http.Request) int {
	if cookie, err := r.Cookie(sessionCookie); err == nil {
		if id, err := strconv.ParseUint(cookie.Value, 10, 31); err == nil && int(id) < len(s.isLoggedIn) {
			return int(id)
		}
	}
	id := len(s.isLoggedIn)
	s.isLoggedIn = append(s.isLoggedIn, false)
	http.SetCookie(w, &http.Cookie{Name: sessionCookie, Value: strconv.Itoa(id), Path: "/"})
	return id
}

func (s *Server) answerCall(session int, method, request string) (string, fault) {
	p := s.platform
	switch {
	case method == "RetrieveServiceContent":
		return p.describeService(), fault{}
	case method == "Login":
		isValid := elementText(request, "userName") == User && elementText(request, "password") == Password
		if !isValid || s.isLoggedIn[session] {
			return "", fault{kind: "InvalidLogin"}
		}
		s.isLoggedIn[session] = true
		return "<returnval><key>session-" + strconv.Itoa(session) + "</key></returnval>", fault{}
	case !s.isLoggedIn[session]:
		return "", fault{kind: "NotAuthenticated"}
	case method == "Logout":
		s.isLoggedIn[session] = false
		return "", fault{}
	case method == "FindAllByUuid":
		return p.searchByUUID(request), fault{}
	case method == "RetrievePropertiesEx":
		return p.retrieveProperties(request)
	case method == "PowerOffVM_Task" && strings.Contains(request, ">"+vmID+"</_this>"):
		p.submitPowerOff()
		return `<returnval type="Task">task-` + strconv.Itoa(len(p.tasks)-1) + "</returnval>", fault{}
	}
	return "", fault{kind: "MethodNotFound"}
}

// textBetween returns the text from the first start to the following end.
func textBetween(text, start, end string) string {
	_, text, _ = strings.Cut(text, start)
	text, _, _ = strings.Cut(text, end)
	return text
}

func elementText(text, name string) string { return textBetween(text, "<"+name+">", "</"+name+">") }

func typedElement(name, kind, content string) string {
	return "<" + name + ` xsi:type="` + kind + `">` + content + "</" + name + ">"
}
