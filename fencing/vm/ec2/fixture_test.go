//go:build integration && vmclients

package ec2

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/fencing/vm"
	"github.com/quorate/quorate/fencing/vm/ec2/fakeec2"
)

const instanceID = "i-0123456789abcdef0"

// fixture connects devices to a fake cloud in memory, so that tests run in virtual time.
type fixture struct {
	cloud    *fakeec2.Cloud
	instance *fakeec2.Instance
	settings map[string]string
	role     string // role is the IAM role of the witness.
	// If hidden is not empty, the driver gets shown instead of that text in each response.
	hidden, shown string
	isUnreachable bool // isUnreachable makes every connection fail.
}

func newFixture() *fixture {
	instance := &fakeec2.Instance{
		ID: instanceID, Type: "m7i.large", Zone: "eu-west-1a", Tags: map[string]string{"Name": "db1"},
		StopTime: 8 * time.Second, StartTime: 5 * time.Second,
	}
	return &fixture{
		cloud:    &fakeec2.Cloud{Instances: []*fakeec2.Instance{instance}},
		instance: instance,
		settings: map[string]string{
			"region": fakeec2.Region, "instance_id": instanceID,
			"access_key": fakeec2.AccessKey, "secret": fakeec2.Secret,
		},
	}
}

// ServeHTTP serves only the two hosts to which the driver may send requests by default.
func (f *fixture) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch r.Host {
	case "ec2.eu-west-1.amazonaws.com":
		f.cloud.ServeHTTP(w, r)
	case "169.254.169.254":
		fakeec2.NewMetadataHandler(f.role).ServeHTTP(w, r)
	default:
		w.WriteHeader(http.StatusMisdirectedRequest)
	}
}

// Close waits for delayed requests, so that they end before virtual time does.
func (f *fixture) Close() { time.Sleep(time.Hour) }

func (f *fixture) newDevice() *Device {
	config, err := vm.ParseEC2(f.settings, vm.ForFencing)
	if err != nil {
		panic(err)
	}
	device := New(config.(*vm.EC2Config))
	device.http.transport = f
	device.role.http.transport = f
	return device
}

// RoundTrip passes a request to the fixture and returns its response, both in the wire format of
// HTTP. It uses no connection, which would add much to the CPU time of a schedule. As on a real
// server, the request is executed even if the client gives up.
func (f *fixture) RoundTrip(request *http.Request) (*http.Response, error) {
	ctx := request.Context()
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if f.isUnreachable {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	}
	var sent, received bytes.Buffer
	if err := request.Write(&sent); err != nil {
		return nil, err
	}
	served := make(chan error, 1)
	go func() { served <- f.serveRequest(&sent, &received) }()
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case err := <-served:
		if err != nil {
			return nil, err
		}
		return http.ReadResponse(bufio.NewReaderSize(&received, received.Len()), request)
	}
}

// serveRequest reads one request and writes its response. If the handler aborts the response, the
// error is io.EOF, which a client also gets when the server closes the connection.
func (f *fixture) serveRequest(input, output *bytes.Buffer) (err error) {
	defer func() {
		value := recover()
		if cause, _ := value.(error); errors.Is(cause, http.ErrAbortHandler) {
			err = io.EOF
		} else if value != nil {
			panic(value)
		}
	}()
	request, err := http.ReadRequest(bufio.NewReaderSize(input, input.Len()))
	if err != nil {
		return err
	}
	recorder := httptest.NewRecorder()
	f.ServeHTTP(recorder, request)
	body := recorder.Body.Bytes()
	if f.hidden != "" {
		body = bytes.ReplaceAll(body, []byte(f.hidden), []byte(f.shown))
	}
	response := http.Response{
		ProtoMajor: 1, ProtoMinor: 1, StatusCode: recorder.Code, Header: recorder.Header(),
		ContentLength: int64(len(body)), Body: io.NopCloser(bytes.NewReader(body)),
	}
	return response.Write(output)
}

func runWithFixture(t *testing.T, test func(*testing.T, *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture()
		defer f.Close()
		test(t, f)
	})
}

func (f *fixture) useInstanceRole() {
	maps.Copy(f.settings, map[string]string{"instance_role": "true", "access_key": "", "secret": ""})
}

// failAction disturbs every request with the given action.
func (f *fixture) failAction(action string, fault fakeec2.Fault) {
	f.cloud.FaultFor = func(requested string) fakeec2.Fault {
		if requested == action {
			return fault
		}
		return fakeec2.Fault{}
	}
}

func (f *fixture) currentStatus() fakeec2.Status { return f.instance.StatusAt(time.Now()) }

// expectFence fences the instance with a new device, and checks the result against the true status.
func (f *fixture) expectFence(t *testing.T, want fencing.Outcome, wantReason string) {
	t.Helper()
	fencetest.ExpectOutcome(t, fencing.Timing{}, want, wantReason, f.newDevice())
	if want == fencing.Confirmed && f.currentStatus().CanWrite {
		t.Fatalf("the power-off is confirmed, but the instance can write: %+v", f.currentStatus())
	}
}

func (f *fixture) powerOn(t *testing.T) fencing.Result {
	return fencing.On(t.Context(), fencetest.NewHost(f.newDevice()), fencing.Timing{})
}

func (f *fixture) checkDevice(t *testing.T) fencing.DeviceState {
	return fencing.Check(t.Context(), fencetest.NewHost(f.newDevice()), fencing.Timing{}).Devices[0]
}

// countCommands returns the number of stop and start requests that were not dry runs.
func (f *fixture) countCommands() (count int) {
	for _, request := range f.cloud.Requests() {
		isCommand := request.Action == "StopInstances" || request.Action == "StartInstances"
		if isCommand && !request.IsDryRun {
			count++
		}
	}
	return count
}
