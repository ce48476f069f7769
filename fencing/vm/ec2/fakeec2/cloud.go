// Package fakeec2 is a fake of the Amazon EC2 Query API and of the instance metadata service.
//
// The fake follows the documentation of AWS, and has not been compared with the real service. It
// shares no code with the AWS SDK. Start reading at [Cloud].
package fakeec2

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"
)

// These are the only credentials that the fake accepts, apart from those of the instance role.
const (
	Region    = "eu-west-1"
	AccessKey = "AKIAFAKEEC2EXAMPLE00"
	Secret    = "s3cret-access-key"
)

// Fault describes how one request is disturbed. The zero value disturbs nothing.
type Fault struct {
	// Delay passes before the request is executed, even if the client gives up in the meantime.
	Delay time.Duration
	// Lag is the age of the state that DescribeInstances reports.
	Lag time.Duration
	// ErrorCode is returned instead of executing the request.
	ErrorCode string
	// LosesResponse closes the connection after the request has been executed.
	LosesResponse bool
}

// Cloud is one region of one AWS account. Set its fields before the first request.
type Cloud struct {
	Instances []*Instance
	// IsAllowed is the IAM policy. If it is nil, all actions are allowed.
	IsAllowed func(action string) bool
	// FaultFor is called for each request, and never concurrently. It may be nil.
	FaultFor func(action string) Fault

	mu       sync.Mutex
	requests []Request
}

// Request records one authenticated request at its arrival.
type Request struct {
	At       time.Time
	Action   string
	IsDryRun bool
	Fault    Fault
}

// Requests returns all requests so far.
func (c *Cloud) Requests() []Request {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.requests)
}

// StartServer serves the API with TLS on a loopback port. The caller must close the server.
func (c *Cloud) StartServer() *httptest.Server { return httptest.NewTLSServer(c) }

// apiError is an error response. The zero value means success.
type apiError struct{ code, message string }

// ServeHTTP serves the Query API.
func (c *Cloud) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body) // An incomplete body does not match its signature.
	form, err := url.ParseQuery(string(body))
	if err != nil || !isSignatureValid(r, body) {
		writeError(w, apiError{"AuthFailure", "The credentials are not valid."})
		return
	}
	action := form.Get("Action")
	fault := c.recordRequest(action, form.Get("DryRun") == "true")
	time.Sleep(fault.Delay)
	if fault.ErrorCode != "" {
		writeError(w, apiError{fault.ErrorCode, "This error was injected."})
		return
	}
	content, failure := c.executeAction(action, form, fault.Lag)
	switch {
	case fault.LosesResponse:
		panic(http.ErrAbortHandler)
	case failure.code != "":
		writeError(w, failure)
	default:
		w.Header().Set("Content-Type", "text/xml;charset=UTF-8")
		fmt.Fprintf(w, `<%[1]sResponse xmlns="http://ec2.amazonaws.com/doc/2016-11-15/">%[2]s</%[1]sResponse>`,
			action, content)
	}
}

func (c *Cloud) recordRequest(action string, isDryRun bool) (fault Fault) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.FaultFor != nil {
		fault = c.FaultFor(action)
	}
	c.requests = append(c.requests, Request{At: time.Now(), Action: action, IsDryRun: isDryRun, Fault: fault})
	return fault
}

func writeError(w http.ResponseWriter, failure apiError) {
	status := http.StatusBadRequest
	switch failure.code {
	case "AuthFailure":
		status = http.StatusUnauthorized
	case "UnauthorizedOperation":
		status = http.StatusForbidden
	case "DryRunOperation":
		status = http.StatusPreconditionFailed
	case "InternalError":
		status = http.StatusInternalServerError
	case "RequestLimitExceeded", "Unavailable":
		status = http.StatusServiceUnavailable
	}
	w.WriteHeader(status)
	details := newElement("Error", newText("Code", failure.code), newText("Message", failure.message))
	fmt.Fprint(w, newElement("Response", newElement("Errors", details)))
}

// executeAction returns the content of the response's root element, or an error.
func (c *Cloud) executeAction(action string, form url.Values, lag time.Duration) (string, apiError) {
	switch {
	case c.IsAllowed != nil && !c.IsAllowed(action):
		return "", apiError{"UnauthorizedOperation", "The caller may not perform this operation."}
	case form.Get("DryRun") == "true":
		return "", apiError{"DryRunOperation", "The request is permitted."}
	case action == "DescribeInstances" && !form.Has("InstanceId.1"):
		return c.listInstances(form, lag), apiError{}
	}
	index := slices.IndexFunc(c.Instances, func(i *Instance) bool { return isSubjectOf(i, form) })
	if index < 0 {
		return "", apiError{"InvalidInstanceID.NotFound", "The instance does not exist."}
	}
	instance := c.Instances[index]
	switch action {
	case "DescribeInstances":
		return formatReservations([]*Instance{instance}, lag), apiError{}
	case "DescribeInstanceAttribute":
		if form.Get("Attribute") == "disableApiStop" {
			return newElement("disableApiStop", newText("value", instance.HasStopProtection)), apiError{}
		}
	case "DescribeInstanceTypes":
		return newList("instanceTypeSet", newText("instanceStorageSupported", instance.HasInstanceStore)), apiError{}
	case "DescribeSpotInstanceRequests":
		return newList("spotInstanceRequestSet", newText("type", instance.SpotRequestType)), apiError{}
	case "StopInstances":
		return stopInstance(instance, form)
	case "StartInstances":
		return formatStateChange(instance, instance.Start(), "stopped", "pending", "running")
	}
	return "", apiError{"InvalidAction", "The fake does not implement this request."}
}

// isSubjectOf reports whether a request names the instance, its type or its Spot request.
func isSubjectOf(i *Instance, form url.Values) bool {
	hasID := form.Get("InstanceId.1") == i.ID || form.Get("InstanceId") == i.ID
	hasType := form.Has("InstanceType.1") && form.Get("InstanceType.1") == i.Type
	return hasID || hasType || form.Get("SpotInstanceRequestId.1") == "sir-"+i.ID
}

func stopInstance(instance *Instance, form url.Values) (string, apiError) {
	if instance.HasStopProtection {
		return "", apiError{"OperationNotPermitted", "The attribute 'disableApiStop' prevents the stop."}
	}
	if instance.HasInstanceStoreRoot || instance.SpotRequestType == "one-time" {
		return "", apiError{"UnsupportedOperation", "This kind of instance cannot be stopped."}
	}
	previous := instance.Stop(form.Get("Force") == "true" && form.Get("SkipOsShutdown") == "true")
	return formatStateChange(instance, previous, "running", "stopping", "stopped")
}

// listInstances returns one page. The token of a page is the index of its first instance.
func (c *Cloud) listInstances(form url.Values, lag time.Duration) string {
	first, _ := strconv.Atoi(form.Get("NextToken"))
	size, err := strconv.Atoi(form.Get("MaxResults"))
	if err != nil || first+size >= len(c.Instances) {
		return formatReservations(c.Instances[first:], lag)
	}
	return formatReservations(c.Instances[first:first+size], lag) + newText("nextToken", first+size)
}
