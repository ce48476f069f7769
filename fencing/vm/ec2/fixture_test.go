//go:build integration && vmclients

package ec2

import (
	"bytes"
	"io"
	"maps"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/fencing/vm"
	"github.com/quorate/quorate/fencing/vm/ec2/fakeec2"
	"github.com/quorate/quorate/fencing/vm/vmtest"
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

	listener *vmtest.Listener
	server   *http.Server
}

func newFixture() *fixture {
	instance := &fakeec2.Instance{
		ID: instanceID, Type: "m7i.large", Zone: "eu-west-1a", Tags: map[string]string{"Name": "db1"},
		StopTime: 8 * time.Second, StartTime: 5 * time.Second,
	}
	f := &fixture{
		cloud:    &fakeec2.Cloud{Instances: []*fakeec2.Instance{instance}},
		instance: instance,
		settings: map[string]string{
			"region": fakeec2.Region, "instance_id": instanceID,
			"access_key": fakeec2.AccessKey, "secret": fakeec2.Secret,
		},
		listener: vmtest.NewListener(),
	}
	f.server = &http.Server{Handler: f}
	go func() { _ = f.server.Serve(f.listener) }()
	return f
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

// Close also waits for delayed requests, which virtual time must outlast.
func (f *fixture) Close() {
	_ = f.server.Close()
	time.Sleep(time.Hour)
}

func (f *fixture) newDevice() *Device {
	config, err := vm.ParseEC2(f.settings, vm.ForFencing)
	if err != nil {
		panic(err)
	}
	device := New(config.(*vm.EC2Config))
	transport := memoryTransport{&http.Transport{DialContext: f.listener.Dial}, f}
	device.http.transport = transport
	device.role.http.transport = transport
	return device
}

// memoryTransport sends requests to the fixture without TLS.
type memoryTransport struct {
	*http.Transport
	fixture *fixture
}

func (m memoryTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	request = request.Clone(request.Context())
	request.URL.Scheme = "http"
	response, err := m.Transport.RoundTrip(request)
	if err != nil || m.fixture.hidden == "" {
		return response, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	changed := *response
	body = bytes.ReplaceAll(body, []byte(m.fixture.hidden), []byte(m.fixture.shown))
	changed.Body = io.NopCloser(bytes.NewReader(body))
	return &changed, err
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
