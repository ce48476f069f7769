//go:build integration && vmclients

package proxmox

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	fake "github.com/quorate/quorate/fencing/vm/proxmox/fakeproxmox"
	"github.com/quorate/quorate/test/must"
)

func TestPowerCycleOverTLS(t *testing.T) {
	cluster := fake.New(fake.Options{Name: "lab", Nodes: []string{"pve1", "pve2"}})
	guest := cluster.AddVM(fake.VMOptions{ID: testVMID, Name: "db1", UUID: strings.ToUpper(testUUID), Node: "pve2"})
	settings := serveWithTLS(t, cluster, "pve1", "pve2")
	host := fencing.Host{Name: "db1", Levels: []fencing.Level{{openDevice(t, settings)}}}

	ready := must.Get(openDevice(t, settings).Check(t.Context()))(t)
	must.Equal(t, strings.Join(append(ready.Errors, ready.Warnings...), "\n"), "")
	must.Equal(t, ready.Placement.Hypervisor, "pve2")
	must.Contain(t, ready.Reading.Identity, "db1", testUUID)

	result := fencing.Off(t.Context(), host, fencing.Timing{})
	must.Equal(t, result.Outcome, fencing.Confirmed, result.Reason)
	must.Equal(t, guest.CouldWrite(time.Now(), time.Now()), false)
	result = fencing.On(t.Context(), host, fencing.Timing{})
	must.Equal(t, result.Outcome, fencing.Confirmed, result.Reason)
	must.Equal(t, guest.CouldWrite(time.Now(), time.Now()), true)

	_, err := openDevice(t, settings).Read(fencing.WithRemoteOnly(t.Context()))
	must.Equal(t, errors.Is(err, fencing.ErrPermanent), true, err)
	for pin, want := range map[string]string{strings.Repeat("ab", 32): "does not match", "": "is not trusted"} {
		settings["cert_sha256"] = pin
		_, err = openDevice(t, settings).Read(t.Context())
		must.Equal(t, errors.Is(err, fencing.ErrPermanent), true, err)
		must.Contain(t, err.Error(), want)
	}
}

func TestStandaloneNodeIsFenced(t *testing.T) {
	runLab(t, fake.Options{Nodes: []string{"pve1"}}, fake.VMOptions{}, func(t *testing.T, l *lab) { l.expectFenced(t) })
}

func TestOldVersionIsFenced(t *testing.T) {
	runLab(t, fake.Options{Before82: true}, fake.VMOptions{}, func(t *testing.T, l *lab) { l.expectFenced(t) })
}

func TestStoppedVMIsFenced(t *testing.T) {
	runWithVM(t, fake.VMOptions{Stopped: true}, func(t *testing.T, l *lab) { l.expectFenced(t) })
}

func TestDeadAddressDoesNotDelayFencing(t *testing.T) {
	runWithVM(t, fake.VMOptions{}, func(t *testing.T, l *lab) {
		l.urls = []string{"pve2", "pve3"}
		l.cluster.SetCondition("pve2", fake.Dead)
		must.Equal(t, l.expectFenced(t) < l.devices[0].config.DialTimeout, true)
	})
}

// TestNodeThatCannotForwardIsAvoided makes the fastest node unable to reach the node of the VM, as
// after the failure of a management network that corosync does not use.
func TestNodeThatCannotForwardIsAvoided(t *testing.T) {
	for _, delay := range []time.Duration{0, 30 * time.Second} {
		runWithVM(t, fake.VMOptions{}, func(t *testing.T, l *lab) {
			l.urls = []string{"pve3", "pve1"}
			l.beforeRequest = func(r *http.Request) int {
				if r.Host != "pve3" {
					time.Sleep(20 * time.Millisecond)
				} else if strings.Contains(r.URL.Path, "/nodes/pve1/") {
					time.Sleep(delay)
					return 595
				}
				return 0
			}
			l.expectFenced(t)
		})
	}
}

func TestDeadAddressDoesNotHideAWrongToken(t *testing.T) {
	runWithVM(t, fake.VMOptions{}, func(t *testing.T, l *lab) {
		l.token = "wrong"
		l.cluster.SetCondition("pve3", fake.Dead)
		_, err := l.newDevice().FindVMs(t.Context(), fencing.VMQuery{Names: []string{"db1"}})
		must.Contain(t, fmt.Sprint(err), "rejected the API token", "pve3 failed")
		must.Equal(t, errors.Is(err, fencing.ErrPermanent), false)
	})
}

func TestTimeoutNamesItsSetting(t *testing.T) {
	runWithVM(t, fake.VMOptions{}, func(t *testing.T, l *lab) {
		l.beforeRequest = func(*http.Request) int {
			time.Sleep(time.Minute)
			return 0
		}
		l.expectUnconfirmed(t, "raise `call_timeout`")
	})
}

// TestUnresponsiveQEMUIsStopped delays the status as Proxmox VE does if QEMU does not respond.
func TestUnresponsiveQEMUIsStopped(t *testing.T) {
	for _, isHAResource := range []bool{false, true} {
		runWithVM(t, fake.VMOptions{HA: isHAResource}, func(t *testing.T, l *lab) {
			l.beforeRequest = func(r *http.Request) int {
				if strings.HasSuffix(r.URL.Path, "/status/current") && l.vm.CouldWrite(time.Now(), time.Now()) {
					time.Sleep(8 * time.Second)
				}
				return 0
			}
			l.expectReading(t, fencing.PowerUnknown, "QEMU may not be responding")
			ready, _ := l.newDevice().Check(t.Context())
			must.Equal(t, ready.Ready(), false)
			must.Equal(t, errors.Is(l.newDevice().On(t.Context()), fencing.ErrNotSent), true)
			l.vm.Backup(time.Minute, false)
			must.Contain(t, fmt.Sprint(l.newDevice().Off(t.Context())), "locked (backup)")
			l.expectNoCommand(t)
			time.Sleep(time.Minute)
			l.expectFenced(t)
		})
	}
}

func TestOldStatisticIsNotOff(t *testing.T) {
	runWithVM(t, fake.VMOptions{Stopped: true}, func(t *testing.T, l *lab) {
		l.vm.Start()
		time.Sleep(2 * time.Second)
		l.expectReading(t, fencing.PowerOn, "running")
	})
}

func TestLostNodeIsNotOff(t *testing.T) {
	for _, condition := range []fake.Condition{fake.Dead, fake.Unreachable} {
		runWithVM(t, fake.VMOptions{}, func(t *testing.T, l *lab) {
			l.cluster.SetCondition("pve1", condition)
			l.expectUnconfirmed(t, "cannot reach the node")
			time.Sleep(time.Minute)
			l.expectUnconfirmed(t, "pve1 is offline")
			l.cluster.SetCondition("pve1", fake.Healthy)
			l.expectFenced(t)
		})
	}
}

func TestOldOwnerWithoutQuorumIsNotOff(t *testing.T) {
	for _, condition := range []fake.Condition{fake.NoQuorum, fake.NoCorosync} {
		runWithVM(t, fake.VMOptions{Stopped: true}, func(t *testing.T, l *lab) {
			l.cluster.SetCondition("pve1", condition)
			time.Sleep(time.Minute)
			l.vm.MoveConfig()
			l.vm.Start()
			l.urls = []string{"pve1"}
			l.expectUnconfirmed(t, "has no quorum")
			l.urls = []string{"pve1", "pve3"}
			l.expectFenced(t)
		})
	}
}

func TestOwnerIsVerifiedAfterTheStatus(t *testing.T) {
	runWithVM(t, fake.VMOptions{Stopped: true}, func(t *testing.T, l *lab) {
		l.urls = []string{"pve3"}
		d := l.newDevice()
		must.Equal(t, must.Get(d.Read(t.Context()))(t).State, fencing.PowerOff)
		l.cluster.SetCondition("pve1", fake.NoQuorum)
		time.Sleep(time.Minute)
		l.vm.MoveConfig()
		l.vm.Start()
		time.Sleep(time.Minute)
		must.Equal(t, must.Get(d.Read(t.Context()))(t).State, fencing.PowerUnknown)
		must.Equal(t, must.Get(d.Read(t.Context()))(t).State, fencing.PowerOn)
	})
}

func TestMigratedVMIsFencedOnItsNewNode(t *testing.T) {
	runWithVM(t, fake.VMOptions{}, func(t *testing.T, l *lab) {
		l.vm.Migrate(10 * time.Second)
		l.expectFenced(t)
		must.Contain(t, l.cluster.Trace(), "POST /api2/json/nodes/pve2/qemu/101/status/stop")
	})
}

func TestLockedVMGetsNoCommand(t *testing.T) {
	for _, isHAResource := range []bool{false, true} {
		runWithVM(t, fake.VMOptions{HA: isHAResource}, func(t *testing.T, l *lab) {
			l.vm.Backup(time.Minute, false)
			l.expectUnconfirmed(t, "locked (backup)")
			l.expectNoCommand(t)
			time.Sleep(time.Minute)
			l.expectFenced(t)
		})
	}
}

func TestBackupInStopModeIsNotOff(t *testing.T) {
	runWithVM(t, fake.VMOptions{}, func(t *testing.T, l *lab) {
		l.vm.Backup(10*time.Minute, true)
		l.expectUnconfirmed(t, "stopped, locked (backup)")
	})
}

func TestUnlockedBackupInStopModeIsNotOff(t *testing.T) {
	runWithVM(t, fake.VMOptions{}, func(t *testing.T, l *lab) {
		l.vm.Backup(10*time.Minute, true)
		l.vm.Unlock()
		l.expectUnconfirmed(t, "stopped, but the VM's backup is still running")
	})
}

func TestStopThatWasOvertakenByAStartDidNotRunBeforeIt(t *testing.T) {
	start := task{StartTime: 102, EndTime: 107}
	must.Equal(t, task{StartTime: 100, EndTime: 119}.ranBefore(start), false, "an overtaken stop")
	must.Equal(t, task{StartTime: 100}.ranBefore(start), false, "a stop that is still running")
	must.Equal(t, task{StartTime: 90, EndTime: 106}.ranBefore(start), true, "a stop for which the start waited")
}

func TestQueuedBackupDoesNotBlockFencing(t *testing.T) {
	runWithVM(t, fake.VMOptions{}, func(t *testing.T, l *lab) {
		l.vm.QueueBackup()
		must.Equal(t, fencing.Off(t.Context(), l.newHost(), fencing.Timing{}).Outcome, fencing.Confirmed)
	})
}

func TestMissingLogOfABackupIsNotOff(t *testing.T) {
	runWithVM(t, fake.VMOptions{}, func(t *testing.T, l *lab) {
		l.vm.QueueBackup()
		l.rewrite = strings.NewReplacer("INFO: trying to get global lock", "unable to open file")
		l.expectUnconfirmed(t, "an active vzdump task has no log")
	})
}

func TestBackupOfOtherGuestsDoesNotBlockFencing(t *testing.T) {
	runWithVM(t, fake.VMOptions{}, func(t *testing.T, l *lab) {
		l.vm.Backup(time.Minute, true)
		time.Sleep(2 * time.Minute)
		must.Equal(t, fencing.Off(t.Context(), l.newHost(), fencing.Timing{}).Outcome, fencing.Confirmed)
	})
}

func TestBackupOfStoppedVMIsNeitherOnNorOff(t *testing.T) {
	runWithVM(t, fake.VMOptions{Stopped: true}, func(t *testing.T, l *lab) {
		l.vm.Backup(time.Minute, false)
		l.expectReading(t, fencing.PowerTransition, "prelaunch")
		must.Equal(t, fencing.On(t.Context(), l.newHost(), fencing.Timing{}).Outcome, fencing.Confirmed)
	})
}

func TestHibernatedVMIsNotOffAndIsNotResumed(t *testing.T) {
	runWithVM(t, fake.VMOptions{}, func(t *testing.T, l *lab) {
		l.vm.Hibernate()
		for range 2 {
			l.expectUnconfirmed(t, "hibernated")
			must.Contain(t, fencing.On(t.Context(), l.newHost(), fencing.Timing{}).Reason, "--delete vmstate")
			l.vm.Unlock()
		}
		l.expectNoCommand(t)
	})
}

func TestPausedVMIsNotOffAndIsNotResumed(t *testing.T) {
	runWithVM(t, fake.VMOptions{}, func(t *testing.T, l *lab) {
		l.vm.Pause()
		l.expectReading(t, fencing.PowerTransition, "paused")
		must.Contain(t, fencing.On(t.Context(), l.newHost(), fencing.Timing{}).Reason, "Power it off first")
		l.expectNoCommand(t)
		l.expectFenced(t)
	})
}

func TestRebootIsNotOff(t *testing.T) {
	runWithVM(t, fake.VMOptions{}, func(t *testing.T, l *lab) {
		l.vm.Reboot(2*time.Second, 8*time.Second)
		l.expectFenced(t)
	})
}

func TestRebootWithoutRestartBlocksFencingOnlyForAWhile(t *testing.T) {
	runWithVM(t, fake.VMOptions{}, func(t *testing.T, l *lab) {
		l.vm.Reboot(time.Second, time.Hour)
		l.expectUnconfirmed(t, "rebooting")
		time.Sleep(restartLimitSeconds * time.Second)
		l.expectFenced(t)
	})
}

func TestStartInProgressIsNotOff(t *testing.T) {
	runWithVM(t, fake.VMOptions{Stopped: true, HookDelay: 12 * time.Second}, func(t *testing.T, l *lab) {
		l.vm.Start()
		l.expectReading(t, fencing.PowerTransition, "qmstart")
		l.expectFenced(t)
	})
}

func TestKilledProcessIsNotOffUntilTheNextStart(t *testing.T) {
	runWithVM(t, fake.VMOptions{StorageStall: 10 * time.Minute}, func(t *testing.T, l *lab) {
		for range 10 {
			l.expectUnconfirmed(t, "SIGKILL")
		}
		must.Contain(t, fencing.On(t.Context(), l.newHost(), fencing.Timing{}).Reason, "may still be off")
		time.Sleep(10 * time.Minute)
		must.Equal(t, fencing.On(t.Context(), l.newHost(), fencing.Timing{}).Outcome, fencing.Confirmed)
		time.Sleep(time.Minute)
		l.vm.Crash()
		l.expectFenced(t)
	})
}

func TestShutdownIsOverruledOnlyWithSysModify(t *testing.T) {
	runWithVM(t, fake.VMOptions{}, func(t *testing.T, l *lab) {
		l.vm.Shutdown(time.Hour)
		l.expectUnconfirmed(t, "task failed: can't lock file")
	})
	options := fake.Options{Privileges: append(fake.LeastPrivileges(), "Sys.Modify /nodes")}
	runLab(t, options, fake.VMOptions{}, func(t *testing.T, l *lab) {
		l.vm.Shutdown(time.Hour)
		time.Sleep(time.Second)
		l.expectFenced(t)
	})
}

func TestCrashedHAResourceIsNotOff(t *testing.T) {
	runWithVM(t, fake.VMOptions{HA: true}, func(t *testing.T, l *lab) {
		l.vm.Crash()
		l.expectReading(t, fencing.PowerTransition, "HA state started")
		l.expectFenced(t)
	})
}

func TestRequestedHAStartIsNotOff(t *testing.T) {
	runWithVM(t, fake.VMOptions{HA: true, Stopped: true}, func(t *testing.T, l *lab) {
		l.vm.Start()
		time.Sleep(2 * time.Second)
		l.expectReading(t, fencing.PowerTransition, "HA start requested")
		l.expectFenced(t)
	})
}

func TestHAResourceOfLostNodeIsFencedAfterItsRecovery(t *testing.T) {
	runWithVM(t, fake.VMOptions{HA: true}, func(t *testing.T, l *lab) {
		must.NoError(t, l.newDevice().Off(t.Context()))
		time.Sleep(time.Second)
		l.cluster.SetCondition("pve1", fake.Dead)
		l.expectUnconfirmed(t, "cannot reach the node")
		time.Sleep(3 * time.Minute)
		l.expectReading(t, fencing.PowerOn, "running")
		l.expectFenced(t)
	})
}

func TestReusedVMIDIsNeitherOffNorStopped(t *testing.T) {
	for _, isStopped := range []bool{false, true} {
		runWithVM(t, fake.VMOptions{Stopped: isStopped}, func(t *testing.T, l *lab) {
			reader, stopper := l.newDevice(), l.newDevice()
			must.Get(reader.Read(t.Context()))(t)
			must.Get(stopper.Read(t.Context()))(t)
			l.vm.SetUUID("00000000-0000-4000-8000-000000000002")
			reading, _ := reader.Read(t.Context())
			must.Equal(t, reading.State != fencing.PowerOff, true)
			must.Equal(t, errors.Is(stopper.Off(t.Context()), fencing.ErrPermanent), true)
			l.expectUnconfirmed(t, "wrong machine")
			l.expectNoCommand(t)
		})
	}
}

func TestIncompleteResponseIsNotOff(t *testing.T) {
	for old, replacement := range map[string]string{
		`"status":"stopped"`: `"status":"Stopped"`,
		`"status":`:          `"x":`,
		`"ha":`:              `"x":`,
		`"quorate":`:         `"x":`,
		`"online":`:          `"x":`,
		`"smbios1":`:         `"x":`,
		`{"data":[]}`:        `{"data":null}`,
		`{"data":`:           `<html>`,
		`"cores":2`:          `"cores":"` + strings.Repeat("2", maxResponseBytes) + `"`,
	} {
		runWithVM(t, fake.VMOptions{Stopped: true}, func(t *testing.T, l *lab) {
			l.rewrite = strings.NewReplacer(old, replacement)
			reading, _ := l.newDevice().Read(t.Context())
			must.Equal(t, reading.State != fencing.PowerOff, true, old)
		})
	}
}

func TestFailedRequestIsNotOff(t *testing.T) {
	const maxRequests = 15
	for failing := 1; failing <= maxRequests; failing++ {
		runWithVM(t, fake.VMOptions{HA: true, Stopped: true}, func(t *testing.T, l *lab) {
			l.urls = []string{"pve1"}
			count := 0
			l.beforeRequest = func(*http.Request) int {
				if count++; count == failing {
					return http.StatusInternalServerError
				}
				return 0
			}
			reading, _ := l.newDevice().Read(t.Context())
			must.Equal(t, reading.State == fencing.PowerOff, count < failing, failing)
		})
	}
}
