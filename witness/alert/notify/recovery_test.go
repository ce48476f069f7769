package notify

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/alert"
)

func TestReceiverThatRecoversDuringTheBackoffIsNotReported(t *testing.T) {
	for _, status := range []int{http.StatusServiceUnavailable, http.StatusNotFound} {
		for seconds, want := range map[time.Duration]bool{18: false, 26: false, 32: true} {
			runInVirtualTime(t, func(t *testing.T, x *testCluster) {
				for _, cluster := range []string{"shop", "mail"} {
					x.setResponseStatus("bad", status)
					x.setConditions(seconds*time.Second, slowCondition(cluster))
					x.setResponseStatus("", 0)
					time.Sleep(2 * time.Minute)
					titles := x.takeTitles("a")
					must.Equal(t, strings.Contains(titles, "cannot be delivered"), want, status, seconds*time.Second)
				}
			}, webhookReceiver("bad"), webhookReceiver("a"))
		}
	}
}

// The witnesses share one no-quorum alert in Alertmanager, but do not resolve it at the same moment.
func TestNoQuorumAlertFiresAgainOnlyWithoutAQuorum(t *testing.T) {
	for hasQuorum, want := range map[bool]int{true: 1, false: 2} {
		runInVirtualTime(t, func(t *testing.T, x *testCluster) {
			var active []apiAlert
			pages := 0
			respond := func(c call, w http.ResponseWriter) {
				var posted []apiAlert
				_ = json.Unmarshal([]byte(c.body), &posted) // A query has no body.
				for _, a := range posted {
					if !a.EndsAt.After(time.Now()) {
						active = nil
						continue
					}
					if active == nil {
						pages++
					}
					active = []apiAlert{a}
				}
				_ = json.NewEncoder(w).Encode(active)
			}
			x.SetLeader("")
			x.changeAndWait(time.Minute, func() {
				x.respond = respond
				x.conditions["w3"] = noQuorum
			})
			if hasQuorum {
				x.SetLeader("w1")
			}
			x.takeCalls("am")
			time.Sleep(5 * time.Second)
			must.Contain(t, fmt.Sprint(x.takeCalls("am")), "QuorateNoQuorum")

			// Another witness resolves the alert while it is still open on w3.
			x.changeAndWait(5*time.Second, func() { active = nil })
			got := 0
			x.changeAndWait(0, func() { got = pages })
			must.Equal(t, got, want, hasQuorum)
		}, newReceiver("am", alert.DriverAlertmanager, "url", "http://am", "resend_interval", "2s"))
	}
}
