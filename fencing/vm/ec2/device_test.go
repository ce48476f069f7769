//go:build integration && vmclients

package ec2

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/fencing/vm"
	"github.com/quorate/quorate/fencing/vm/ec2/fakeec2"
	"github.com/quorate/quorate/test/must"
)

// restartWithStaleDescription leaves the instance running, while DescribeInstances reports its
// earlier stop for many minutes.
func (f *fixture) restartWithStaleDescription() {
	f.instance.Stop(true)
	time.Sleep(20 * time.Minute)
	f.instance.Start()
	time.Sleep(time.Minute)
	f.failAction("DescribeInstances", fakeec2.Fault{Lag: 15 * time.Minute})
}

func TestPowerCycleSkipsTheShutdownAndRespectsRateLimits(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		began := time.Now()
		f.expectFence(t, fencing.Confirmed, "2 times in a row")
		if count, elapsed := len(f.cloud.Requests()), time.Since(began); float64(count) > 2*elapsed.Seconds() {
			t.Errorf("%d requests were sent in %v", count, elapsed)
		}
		must.Equal(t, f.powerOn(t).Outcome, fencing.Confirmed)
		must.Equal(t, f.currentStatus().State, "running")
	})
}

func TestStaleStoppedIsNotOff(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		f.restartWithStaleDescription()
		f.instance.StopTime = 90 * time.Second
		f.expectFence(t, fencing.Unknown, "still stopping")
		time.Sleep(time.Minute)
		f.expectFence(t, fencing.Confirmed, "")
	})
}

func TestStaleStoppedAfterAnUnansweredStopIsNotOff(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		f.restartWithStaleDescription()
		var lag time.Duration // Only the first description is current.
		f.cloud.FaultFor = func(action string) fakeec2.Fault {
			if action == "StopInstances" {
				lag = 15 * time.Minute
				return fakeec2.Fault{ErrorCode: "InternalError"}
			}
			return fakeec2.Fault{Lag: lag}
		}
		f.expectFence(t, fencing.Unknown, "InternalError")
	})
}

func TestStartHiddenByStaleDescriptionsIsStoppedAgain(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		f.instance.Stop(true)
		time.Sleep(20 * time.Minute)
		f.failAction("DescribeInstances", fakeec2.Fault{Lag: 15 * time.Minute})
		time.AfterFunc(5*time.Second, func() { f.instance.Start() })
		f.expectFence(t, fencing.Confirmed, "")
	})
}

func TestReadSendsNoCommandOutsideAPowerOff(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		device := f.newDevice()
		fencetest.ExpectOutcome(t, fencing.Timing{}, fencing.Confirmed, "", device)
		commands := f.countCommands()
		fencetest.ExpectPowerState(t, device, fencing.PowerOff)
		fencetest.ExpectPowerState(t, f.newDevice(), fencing.PowerOff)
		must.Equal(t, f.countCommands(), commands)
	})
}

func TestStuckInStoppingIsNotOff(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		f.instance.FailHost(0)
		f.expectFence(t, fencing.Unknown, `"stopping"`)
		time.Sleep(5 * time.Minute)
		f.expectFence(t, fencing.Confirmed, "for 20s after the command")
	})
}

func TestPendingIsStoppedOnceItRuns(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		f.instance.Stop(true)
		time.Sleep(time.Minute)
		f.instance.Start()
		f.expectFence(t, fencing.Confirmed, "")
	})
}

func TestShuttingDownIsNotOffButTerminatedIs(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		f.instance.StopTime = 90 * time.Second
		f.instance.Terminate()
		f.expectFence(t, fencing.Unknown, "shutting-down")
		time.Sleep(time.Minute)
		f.expectFence(t, fencing.Confirmed, "")
		must.Contain(t, f.powerOn(t).Reason, "it was terminated")
	})
}

func TestHibernatedIsNotOffAndIsNotResumed(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		f.instance.HasHibernation = true
		f.instance.Hibernate()
		f.expectFence(t, fencing.Unknown, "is hibernated")
		must.Contain(t, f.powerOn(t).Reason, "is hibernated")
		must.Equal(t, f.currentStatus().State, "stopped")
	})
}

func TestInterruptedSpotInstanceIsNotOff(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		f.instance.SpotRequestType = "persistent"
		f.instance.Interrupt(5 * time.Minute)
		f.expectFence(t, fencing.Unknown, "interrupted Spot Instance")
	})
}

func TestUnknownInstanceIsNotOff(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		f.settings["instance_id"] = "i-00000000"
		f.expectFence(t, fencing.Refused, "was not found in the region eu-west-1")
	})
}

func TestUnexpectedResponsesAreNotOff(t *testing.T) {
	for name, replacement := range map[string][2]string{
		"unknown state":          {"<name>stopped</name>", "<name>frozen</name>"},
		"no state":               {"instanceState>", "other>"},
		"no instance":            {"reservationSet>", "other>"},
		"another instance":       {instanceID, "i-00000000"},
		"stop without its state": {"previousState>", "other>"},
	} {
		t.Run(name, func(t *testing.T) {
			runWithFixture(t, func(t *testing.T, f *fixture) {
				f.hidden, f.shown = replacement[0], replacement[1]
				if result := fencetest.Fence(t, fencing.Timing{}, f.newDevice()); result.Outcome == fencing.Confirmed {
					t.Error(result.Reason)
				}
			})
		})
	}
}

func TestFailedRegionIsNotOff(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		f.failAction("DescribeInstances", fakeec2.Fault{Delay: time.Minute})
		f.expectFence(t, fencing.Refused, "its site may be down")
	})
	runWithFixture(t, func(t *testing.T, f *fixture) {
		f.failAction("DescribeInstances", fakeec2.Fault{ErrorCode: "Unavailable"})
		f.expectFence(t, fencing.Refused, "Unavailable")
	})
}

func TestThrottlingOnlyDelaysThePowerOff(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		end := time.Now().Add(15 * time.Second)
		f.cloud.FaultFor = func(string) fakeec2.Fault {
			if time.Now().Before(end) {
				return fakeec2.Fault{ErrorCode: "RequestLimitExceeded"}
			}
			return fakeec2.Fault{}
		}
		f.expectFence(t, fencing.Confirmed, "")
	})
}

func TestStopThatCouldDestroyDataIsNotSent(t *testing.T) {
	for reason, prepare := range map[string]func(*fixture){
		"would terminate it":       func(f *fixture) { f.instance.Tags["aws:autoscaling:groupName"] = "db" },
		"erase its instance store": func(f *fixture) { f.instance.HasInstanceStore = true },
		"timed out after": func(f *fixture) {
			f.failAction("DescribeInstanceTypes", fakeec2.Fault{ErrorCode: "InternalError"})
		},
	} {
		runWithFixture(t, func(t *testing.T, f *fixture) {
			prepare(f)
			f.expectFence(t, fencing.Refused, reason)
			must.Equal(t, f.countCommands(), 0, reason)
		})
	}
}

func TestInstanceStoreLossCanBeAllowed(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		f.instance.HasInstanceStore = true
		f.settings["allow_instance_store_loss"] = "true"
		must.Equal(t, f.checkDevice(t).Readiness.Ready(), true)
		f.expectFence(t, fencing.Confirmed, "")
	})
}

func TestStopProtectionIsReportedWithItsFix(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		f.instance.HasStopProtection = true
		f.expectFence(t, fencing.Refused, "--no-disable-api-stop")
	})
}

func TestInstanceRole(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		f.useInstanceRole()
		f.expectFence(t, fencing.Refused, "this witness has no instance role")
		f.role = "quorate-witness"
		f.expectFence(t, fencing.Confirmed, "")
	})
}

func TestConnectionsOverTLS(t *testing.T) {
	cloud := &fakeec2.Cloud{Instances: []*fakeec2.Instance{{ID: instanceID, Type: "m7i.large"}}}
	server := cloud.StartServer()
	defer server.Close()
	redirector := httptest.NewTLSServer(http.RedirectHandler(server.URL, http.StatusTemporaryRedirect))
	defer redirector.Close()
	pin := fmt.Sprintf("%x", sha256.Sum256(server.Certificate().Raw))
	open := func(url, pin string) *Device {
		return New(must.Get(vm.ParseEC2(map[string]string{
			"region": fakeec2.Region, "instance_id": instanceID, "url": url, "cert_sha256": pin,
			"access_key": fakeec2.AccessKey, "secret": fakeec2.Secret,
		}, vm.ForFencing))(t).(*vm.EC2Config))
	}

	_, err := open(server.URL, "").Read(t.Context())
	must.Contain(t, fmt.Sprint(err), "unknown authority", "set `ca_file`")
	must.Equal(t, isPermanent(err), true, err)
	_, err = open(server.URL, strings.Repeat("ab", 32)).Read(t.Context())
	must.Contain(t, fmt.Sprint(err), "does not match `cert_sha256`", "update the fingerprint")
	must.Equal(t, isPermanent(err), true, err)
	_, err = open(server.URL, pin).Read(fencing.WithRemoteOnly(t.Context()))
	must.Equal(t, isPermanent(err), true, err)
	reading, _ := open(redirector.URL, pin).Read(t.Context())
	must.Equal(t, reading.State, fencing.PowerUnknown)
	must.Equal(t, len(cloud.Requests()), 0)

	fencetest.PowerCycle(t, fencetest.NewHost(open(server.URL, pin)), fencing.Timing{})
}
