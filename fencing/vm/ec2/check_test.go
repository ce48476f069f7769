//go:build integration && vmclients

package ec2

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/fencing/vm/ec2/fakeec2"
	"github.com/quorate/quorate/test/must"
)

func TestCheckOfAHealthyInstance(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		f.instance.HostID = "h-0abc"
		ready := f.checkDevice(t).Readiness
		must.Equal(t, len(ready.Errors)+len(ready.Warnings), 0, ready)
		must.Equal(t, ready.Reading.State, fencing.PowerOn)
		must.Equal(t, ready.Reading.Identity, "db1 ("+instanceID+")")
		must.Equal(t, ready.Placement, fencing.Placement{Hypervisor: "h-0abc", Zone: "eu-west-1a"})
		must.Equal(t, len(f.cloud.Requests()), 5)

		f.expectFence(t, fencing.Confirmed, "")
		must.Equal(t, f.checkDevice(t).Readiness.Placement, fencing.Placement{Zone: "eu-west-1a"})
	})
}

func TestCheckReportsProblemsAndSwitchesNothing(t *testing.T) {
	for name, test := range map[string]struct {
		prepare          func(*fixture)
		errors, warnings []string
	}{
		"wrong secret": {
			prepare: func(f *fixture) { f.settings["secret"] = "s3cret-wrong" },
			errors:  []string{"rejected the credentials"},
		},
		"wrong access key": {
			prepare: func(f *fixture) { f.settings["access_key"] = "AKIAWRONG" },
			errors:  []string{"rejected the credentials"},
		},
		"no metadata service": {
			prepare: func(f *fixture) {
				f.useInstanceRole()
				f.isUnreachable = true
			},
			errors: []string{"The witness must run on EC2"},
		},
		"unknown instance": {
			prepare: func(f *fixture) { f.settings["instance_id"] = "i-00000000" },
			errors:  []string{"Check `instance_id`"},
		},
		"several problems": {
			prepare: func(f *fixture) {
				f.instance.Tags["aws:autoscaling:groupName"] = "db"
				f.instance.HasInstanceStore = true
				f.instance.HasStopProtection = true
			},
			errors: []string{"Auto Scaling group", "allow_instance_store_loss", "--no-disable-api-stop"},
		},
		"instance store root": {
			prepare: func(f *fixture) { f.instance.HasInstanceStoreRoot = true },
			errors:  []string{"root volume"},
		},
		"one-time Spot request": {
			prepare:  func(f *fixture) { f.instance.SpotRequestType = "one-time" },
			errors:   []string{"cannot stop this Spot Instance"},
			warnings: []string{"interrupt"},
		},
		"Spot fleet": {
			prepare: func(f *fixture) {
				f.instance.SpotRequestType = "persistent"
				f.instance.Tags["aws:ec2spot:fleet-request-id"] = "sfr-1"
			},
			errors:   []string{"cannot stop this Spot Instance"},
			warnings: []string{"interrupt"},
		},
		"restarts": {
			prepare: func(f *fixture) {
				f.instance.HasHibernation = true
				f.instance.SpotRequestType = "persistent"
				f.instance.HasAutoRecovery = true
			},
			warnings: []string{"hibernated", "interrupt", "--auto-recovery disabled"},
		},
		"terminated": {
			prepare: func(f *fixture) {
				f.instance.StopTime = 0
				f.instance.Terminate()
			},
			warnings: []string{"is terminated"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			runWithFixture(t, func(t *testing.T, f *fixture) {
				test.prepare(f)
				ready := f.checkDevice(t).Readiness
				if !slices.EqualFunc(ready.Errors, test.errors, strings.Contains) {
					t.Errorf("got the errors %q, want %q", ready.Errors, test.errors)
				}
				if !slices.EqualFunc(ready.Warnings, test.warnings, strings.Contains) {
					t.Errorf("got the warnings %q, want %q", ready.Warnings, test.warnings)
				}
				must.Equal(t, strings.Contains(fmt.Sprint(ready), fencetest.PasswordPrefix), false)
				must.Equal(t, f.countCommands(), 0)
			})
		})
	}
}

func TestThrottledCheckIsNeitherReadyNorFinal(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		f.failAction("StopInstances", fakeec2.Fault{ErrorCode: "RequestLimitExceeded"})
		state := f.checkDevice(t)
		must.Contain(t, state.Error, "RequestLimitExceeded")
		must.Equal(t, state.Readiness.Ready() || state.Permanent, false)
	})
}

func TestDocumentedPolicyIsSufficientAndMinimal(t *testing.T) {
	var policy struct{ Statement []struct{ Action []string } }
	must.NoError(t, json.Unmarshal(must.ReadFile(t, "../../../examples/fence-ec2/policy.json"), &policy))
	var actions []string
	for _, statement := range policy.Statement {
		actions = append(actions, statement.Action...)
	}
	for _, removed := range append([]string{""}, actions...) {
		runWithFixture(t, func(t *testing.T, f *fixture) {
			f.instance.SpotRequestType = "persistent"
			f.cloud.IsAllowed = func(action string) bool {
				return "ec2:"+action != removed && slices.Contains(actions, "ec2:"+action)
			}
			ready := f.checkDevice(t).Readiness
			if removed != "" {
				must.Contain(t, fmt.Sprint(ready.Errors, ready.Warnings), removed+" is missing", "that policy cover i-")
				return
			}
			must.Equal(t, ready.Ready(), true, ready.Errors)
			fencetest.PowerCycle(t, fencetest.NewHost(f.newDevice()), fencing.Timing{})
		})
	}
}

func TestFindVMs(t *testing.T) {
	runWithFixture(t, func(t *testing.T, f *fixture) {
		for i := range searchPageSize {
			f.cloud.Instances = append(f.cloud.Instances, &fakeec2.Instance{ID: fmt.Sprintf("i-%08x", i)})
		}
		onSecondPage := &fakeec2.Instance{
			ID: "i-aaaaaaaa", Address: "10.1.0.21", MAC: "02:00:00:ab:cd:ef", Tags: map[string]string{"Name": "DB1"},
		}
		terminated := &fakeec2.Instance{ID: "i-bbbbbbbb", Tags: map[string]string{"Name": "db1"}}
		terminated.Terminate()
		f.cloud.Instances = append(f.cloud.Instances, onSecondPage, terminated)

		for _, test := range []struct {
			query fencing.VMQuery
			want  string
		}{
			{fencing.VMQuery{Names: []string{"db1"}}, instanceID + " i-aaaaaaaa"},
			{fencing.VMQuery{Names: []string{"ip-10-1-0-21"}}, "i-aaaaaaaa"},
			{fencing.VMQuery{Addresses: []string{"10.1.0.21"}}, "i-aaaaaaaa"},
			{fencing.VMQuery{MACs: []string{"02:00:00:ab:cd:ef"}}, "i-aaaaaaaa"},
			{fencing.VMQuery{Names: []string{"", "db"}}, ""},
			{fencing.VMQuery{}, ""},
		} {
			var ids []string
			for _, found := range must.Get(f.newDevice().FindVMs(t.Context(), test.query))(t) {
				ids = append(ids, found.Settings["instance_id"])
			}
			must.Equal(t, strings.Join(ids, " "), test.want, test.query)
		}

		f.failAction("DescribeInstances", fakeec2.Fault{ErrorCode: "Unavailable"})
		_, err := f.newDevice().FindVMs(t.Context(), fencing.VMQuery{Names: []string{"db1"}})
		must.Contain(t, fmt.Sprint(err), "Unavailable")
	})
}

func TestConnectionErrorsAreReadable(t *testing.T) {
	for usesRole, want := range map[bool]string{
		false: "the EC2 API in the region eu-west-1. Cause: dial tcp: connection refused",
		true:  "hop limit of the instance to 2. Cause: dial tcp: connection refused",
	} {
		runWithFixture(t, func(t *testing.T, f *fixture) {
			f.isUnreachable = true
			if usesRole {
				f.settings = map[string]string{
					"region": fakeec2.Region, "instance_id": instanceID, "instance_role": "true",
				}
			}
			ready, _ := f.newDevice().Check(t.Context())
			must.Contain(t, strings.Join(ready.Errors, ""), want)
		})
	}
}
