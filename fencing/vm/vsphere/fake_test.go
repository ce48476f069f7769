//go:build integration && vmclients

package vsphere

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/fencing/vm/vsphere/fakevsphere"
	"github.com/quorate/quorate/test/must"
)

func TestFencingInEachSituation(t *testing.T) {
	type (
		options  = fakevsphere.Options
		platform = fakevsphere.Platform
	)
	const long = time.Hour
	for name, tc := range map[string]struct {
		options options
		prepare func(*platform)
		// refusal is a part of the reason why the power-off is not confirmed. It is empty if the
		// power-off must be confirmed.
		refusal string
	}{
		"running":                 {},
		"running under HA":        {options: options{HA: true}},
		"already off":             {options: options{StartsOff: true}},
		"slow task":               {options: options{PowerOffTime: 15 * time.Second}},
		"standalone ESXi":         {options: options{ESXi: true}},
		"suspended":               {prepare: func(p *platform) { p.Suspend(0) }},
		"short vMotion":           {prepare: func(p *platform) { p.Migrate(8 * time.Second) }},
		"stale cache":             {options{StartsOff: true, Lag: 10 * time.Second}, (*platform).StartOnHost, ""},
		"off during a backup":     {options{StartsOff: true}, func(p *platform) { p.RemoveSnapshot(long) }, ""},
		"crashed without restart": {options{HA: true, NoRestart: true}, func(p *platform) { p.Crash(long) }, ""},
		"restarted by HA on another host": {options{HA: true}, func(p *platform) {
			p.LoseHost("disconnected", 0, 10*time.Second)
			p.Crash(15 * time.Second)
		}, ""},

		"task without effect": {options{IgnoredPowerOffs: 100}, nil, "poweredOn"},
		"stays suspended":     {options{KeepsSuspended: true}, func(p *platform) { p.Suspend(0) }, "suspended"},
		"busy":                {options{}, func(p *platform) { p.RemoveSnapshot(long) }, "poweredOn"},
		"dead host": {options{}, func(p *platform) {
			p.LoseHost("disconnected", time.Minute, long)
			p.Crash(long)
		}, "poweredOn"},
		"started on a disconnected host": {options{StartsOff: true}, func(p *platform) {
			p.LoseHost("disconnected", 0, long)
			p.StartOnHostAfter(time.Millisecond)
		}, "disconnected, last seen poweredOff"},
		"power-on in progress": {
			options{StartsOff: true}, func(p *platform) { p.Start("VirtualMachine.powerOn", long) }, "busy with",
		},
		"snapshot revert in progress": {
			options{StartsOff: true}, func(p *platform) { p.Start("vm.Snapshot.revert", long) }, "busy with",
		},
		"crashed before an HA restart": {options{HA: true}, func(p *platform) { p.Crash(long) }, "HA may restart"},
		"shut down by HA": {
			options{HA: true}, func(p *platform) { p.ShutDownForFailover(long) }, "HA may restart",
		},
		"secondary took over": {
			options{FaultTolerant: true}, func(p *platform) { p.Crash(0) }, "Fault Tolerance",
		},
		"running copy":              {options{StartsOff: true}, (*platform).RegisterCopy, "ambiguous"},
		"moved from a managed host": {options{ESXi: true, Managed: true}, (*platform).MoveToOtherHost, "manages"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newFakePlatform(tc.options)
				defer p.Close()
				if tc.prepare != nil {
					p.Do(tc.prepare)
				}
				time.Sleep(time.Second)
				result := fencetest.Fence(t, fencing.Timing{}, p.NewDevice())
				must.Equal(t, result.Outcome == fencing.Confirmed, tc.refusal == "", result.Reason, p.Trace())
				must.Contain(t, result.Reason, tc.refusal)
				must.Equal(t, p.HasSession(), false, "a session was left open")
				if endedAt := time.Now(); tc.refusal == "" {
					time.Sleep(2 * long)
					must.Equal(t, p.CouldWriteSince(endedAt), false, p.Trace())
				}
			})
		})
	}
}

// failOnce makes the first call of a method fail.
func failOnce(method string, f failure) func(string) failure {
	pending := make(chan failure, 1)
	pending <- f
	close(pending)
	return func(request string) failure {
		if strings.Contains(request, "<"+method+" ") {
			return <-pending
		}
		return failure{}
	}
}

func TestFencingSurvivesOneFailedCall(t *testing.T) {
	for _, method := range []string{
		"RetrieveServiceContent", "Login", "FindAllByUuid", "RetrievePropertiesEx", "PowerOffVM_Task",
	} {
		for _, f := range []failure{
			{isUnavailable: true}, {expiresSession: true}, {losesResponse: true}, {emptiesResponse: true},
		} {
			synctest.Test(t, func(t *testing.T) {
				p := newFakePlatform(fakevsphere.Options{})
				defer p.Close()
				p.chooseFailure = failOnce(method, f)
				result := fencetest.Fence(t, fencing.Timing{}, p.NewDevice())
				must.Equal(t, result.Outcome, fencing.Confirmed, method, f, result.Reason)
				must.Equal(t, p.HasSession(), false, method, f)
			})
		}
	}
}

func TestTimeoutNamesItsSetting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newFakePlatform(fakevsphere.Options{})
		defer p.Close()
		p.chooseFailure = func(string) failure {
			time.Sleep(time.Minute)
			return failure{}
		}
		must.Contain(t, fencetest.Fence(t, fencing.Timing{}, p.NewDevice()).Reason, "raise `call_timeout`")
		time.Sleep(2 * time.Minute) // The delayed requests end.
	})
}

func TestUnreadableTaskIsNotAPermanentError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newFakePlatform(fakevsphere.Options{})
		defer p.Close()
		p.conceal = strings.NewReplacer("</obj><propSet><name>info.state", "</obj><missingSet><path>info.state</path>"+
			`<fault><fault xsi:type="NoPermission"></fault></fault></missingSet><propSet><name>other`)
		device := p.NewDevice()
		defer device.Close(t.Context())
		err := device.Off(t.Context())
		must.Equal(t, errors.Is(err, fencing.ErrNoResponse), true, err)
		must.Equal(t, errors.Is(err, fencing.ErrPermanent), false, err)
	})
}

func TestRedirectIsNotFollowed(t *testing.T) {
	other := fakevsphere.New(fakevsphere.Options{})
	target := other.Listen()
	t.Cleanup(target.Close)
	redirector := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		http.Redirect(w, r, target.URL+"/sdk", http.StatusFound)
	}))
	defer redirector.Close()
	_, err := openDevice(t, fakevsphere.Settings(redirector.URL)).Read(t.Context())
	must.Contain(t, fmt.Sprint(err), "302 Found")
	fencetest.ExpectPowerState(t, openDevice(t, fakevsphere.Settings(target.URL)), fencing.PowerOn)
}
