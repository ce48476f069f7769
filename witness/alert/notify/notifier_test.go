package notify

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/alert/watch"
)

// testCluster runs the notifiers and the watchers of three witnesses on one Raft log.
type testCluster struct {
	*memlog.Node
	t         *testing.T
	notifiers map[string]*Notifier
	stop      map[string]func()

	mu sync.Mutex
	// conditions is indexed by witness. Those under "" apply to all witnesses.
	conditions map[string][]alert.Condition
	calls      []call
	// respond writes the response to a call. If it is nil, the status is 200.
	respond    func(call, http.ResponseWriter)
	unroutable map[string]bool // unroutable holds the witnesses that cannot reach any receiver.
}

// call is a request that has reached a receiver.
type call struct{ from, host, path, key, body string }

// newReceiver returns a receiver whose settings are given as pairs of name and value.
func newReceiver(name, driver string, settings ...string) alert.Receiver {
	r := alert.Receiver{Name: name, Driver: driver, Settings: map[string]string{}}
	for pair := range slices.Chunk(settings, 2) {
		r.Settings[pair[0]] = pair[1]
	}
	return r
}

func webhookReceiver(name string) alert.Receiver {
	return newReceiver(name, alert.DriverWebhook, "url", "http://"+name+"/hush")
}

// startCluster starts three witnesses with the given receivers. If dial is nil, the receivers are
// simulated in memory.
func startCluster(t *testing.T, dial Dial, receivers ...alert.Receiver) *testCluster {
	x := &testCluster{
		Node:       memlog.New("w1", "w2", "w3"),
		t:          t,
		notifiers:  map[string]*Notifier{},
		stop:       map[string]func(){},
		conditions: map[string][]alert.Condition{},
		unroutable: map[string]bool{},
	}
	x.configureReceivers(receivers...)
	for _, name := range []string{"w1", "w2", "w3"} {
		n := x.Witness(name)
		c := &Notifier{
			Node:            n,
			WitnessCluster:  "prod",
			APIURL:          "https://" + name + ":7443",
			Dial:            dial,
			Metrics:         NewMetrics(prometheus.NewRegistry()),
			Log:             slog.New(slog.DiscardHandler),
			DecryptSettings: func(_ string, s map[string]string) (map[string]string, error) { return s, nil },
		}
		if dial == nil {
			c.Dial = x.newDialer(name)
		}
		w := &watch.Watcher{Node: n, Conditions: func(v witness.View) alert.ConditionSet {
			x.mu.Lock()
			defer x.mu.Unlock()
			return alert.ConditionSet{Others: slices.Concat(x.conditions[""], x.conditions[name], c.Conditions(v))}
		}}
		c.ReplicatedOutbox = w.ReplicatedOutbox()
		c.LocalOutbox = w.LocalOutbox()
		x.notifiers[name] = c
		n.SetCallHandler(c.HandleRPC)
		memlog.Go(t, w.Run)
		x.stop[name] = memlog.Go(t, c.Run)
	}
	return x
}

func (x *testCluster) configureReceivers(receivers ...alert.Receiver) {
	x.Must(x.t, witness.Configure{
		Config: witness.Config{Receivers: receivers, Alerts: alert.Policy{ResolveAfter: 1e9, FlapWindow: 1}},
	})
}

// newDialer returns a Dial that connects the witness from to an in-memory HTTP receiver, which
// records each call.
func (x *testCluster) newDialer(from string) Dial {
	return func(context.Context, string, string) (net.Conn, error) {
		x.mu.Lock()
		defer x.mu.Unlock()
		if x.unroutable[from] {
			return nil, errors.New("no route to host")
		}
		near, far := net.Pipe()
		go func() {
			defer func() { _ = far.Close() }()
			r, err := http.ReadRequest(bufio.NewReader(far))
			if err != nil {
				return
			}
			body, _ := io.ReadAll(r.Body)
			c, w := call{from, r.Host, r.URL.Path, r.Header.Get("Idempotency-Key"), string(body)},
				httptest.NewRecorder()
			x.mu.Lock()
			x.calls = append(x.calls, c)
			if x.respond != nil {
				x.respond(c, w)
			}
			x.mu.Unlock()
			if w.Code == statusHangs {
				_, _ = io.Copy(io.Discard, far)
			}
			_ = w.Result().Write(far)
		}()
		return near, nil
	}
}

// statusHangs is a pseudo status that makes the in-memory receiver never respond.
const statusHangs = 599

// changeAndWait runs change under the lock, and then lets time pass.
func (x *testCluster) changeAndWait(wait time.Duration, change func()) {
	x.mu.Lock()
	change()
	x.mu.Unlock()
	time.Sleep(wait)
}

// setConditions sets the conditions that all witnesses see, and then lets time pass.
func (x *testCluster) setConditions(wait time.Duration, conditions ...alert.Condition) {
	x.changeAndWait(wait, func() { x.conditions[""] = conditions })
}

// setResponseStatus makes one host respond with the given status, and all others with 200.
func (x *testCluster) setResponseStatus(host string, status int) {
	x.changeAndWait(0, func() {
		x.respond = func(c call, w http.ResponseWriter) {
			if c.host == host {
				http.Error(w, "hush", status)
			}
		}
	})
}

// takeCalls removes and returns the recorded calls to a host.
func (x *testCluster) takeCalls(host string) (out []call) {
	x.changeAndWait(0, func() {
		x.calls = slices.DeleteFunc(x.calls, func(c call) bool {
			if c.host == host {
				out = append(out, c)
			}
			return c.host == host
		})
	})
	return out
}

// takeTitles removes the recorded calls to a webhook, and returns one line for each, with the
// sending witness and the title.
func (x *testCluster) takeTitles(host string) string {
	var out []string
	for _, c := range x.takeCalls(host) {
		var event struct {
			Data struct{ Title string }
		}
		must.NoError(x.t, json.Unmarshal([]byte(c.body), &event))
		out = append(out, c.from+" "+strings.TrimSuffix(event.Data.Title, " (prod)"))
	}
	return strings.Join(out, "\n")
}

// slowCondition returns a warning. Its kind, like that of goneCondition, is not in alert.Kinds, so
// it is notified without delay.
func slowCondition(name string) alert.Condition {
	return alert.Condition{Kind: "slow", Subject: "cluster/" + name, Text: "it is slow"}
}

func goneCondition(name string) alert.Condition {
	return alert.Condition{Kind: "all-gone", Subject: "cluster/" + name, Severity: alert.Critical, Text: "it is gone"}
}

func runInVirtualTime(t *testing.T, test func(*testing.T, *testCluster), receivers ...alert.Receiver) {
	synctest.Test(t, func(t *testing.T) { test(t, startCluster(t, nil, receivers...)) })
}

func TestANewLeaderNeitherRepeatsNorForgets(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, x *testCluster) {
		x.setConditions(5*time.Second, slowCondition("shop"))
		must.Equal(t, x.takeTitles("a"), "w1 [warning] slow: shop")
		x.Witness("w1").SetIsolated(true) // The witness does not know that it is no longer the leader.
		x.Must(t, alert.Revision{
			NotificationType: alert.NotificationRaised,
			Receivers:        []string{"a"},
			Assessment: alert.Assessment{
				RootCause:  "cluster/mail",
				Rank:       3,
				Severity:   alert.Warning,
				Conditions: []alert.Condition{slowCondition("mail")},
			},
		})
		x.setConditions(time.Minute, slowCondition("shop"), slowCondition("mail"))
		must.Equal(t, x.takeTitles("a"), "")
		x.SetLeader("w2")
		time.Sleep(time.Minute)
		must.Equal(t, x.takeTitles("a"), "w2 [warning] slow: mail")
		x.setConditions(time.Minute, slowCondition("mail"))
		must.Equal(t, x.takeTitles("a"), "w2 [resolved] slow: shop")
	}, webhookReceiver("a"))
}

func TestAnotherWitnessIsTried(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, x *testCluster) {
		x.changeAndWait(0, func() { x.unroutable["w1"], x.unroutable["w2"] = true, true })
		x.setConditions(time.Minute, slowCondition("shop"))
		must.Equal(t, x.takeTitles("a"), "w3 [warning] slow: shop")
		must.Equal(t, memlog.Commands[alert.Delivered](x.Node)[0].Via, "w3")

		reached := must.Get(x.notifiers["w2"].SendTest(t.Context(), "a"))(t)
		must.Equal(t, fmt.Sprint(reached),
			"map[w1:a did not respond: no route to host w2:a did not respond: no route to host w3:]")
		must.Equal(t, x.takeTitles("a"), "w3 [TEST] w3 can send alerts to a")

		id := memlog.Commands[alert.Delivered](x.Node)[0].Alert
		for _, abuse := range []string{
			`"receiver":"b"`,
			`"receiver":"a","target":1`,
			`"receiver":"a"`,
			fmt.Sprintf(`"receiver":"a","alerts":[%d]`, id),
			`"receiver":"a","ack":true`,
		} {
			_, _ = x.notifiers["w3"].HandleRPC(t.Context(), "w1", []byte("{"+abuse+"}"))
			must.Equal(t, x.takeTitles("a"), "", abuse)
		}
	}, webhookReceiver("a"))
}

func TestFailingReceiverIsReportedAndDelaysNoOther(t *testing.T) {
	for status, most := range map[int]int{statusHangs: 60, 503: 75, 401: 75, 400: 2} {
		runInVirtualTime(t, func(t *testing.T, x *testCluster) {
			x.setResponseStatus("bad", status)
			x.setConditions(time.Second, slowCondition("shop"))
			must.Equal(t, x.takeTitles("a"), "w1 [warning] slow: shop")
			time.Sleep(10 * time.Minute)
			must.Equal(t, x.takeTitles("a"), "w1 [warning] alerts cannot be delivered to a receiver: bad")
			text := x.notifiers["w1"].Conditions(witness.View{})[0].Text
			if calls := x.takeCalls("bad"); len(calls) > most || calls[0].key == "" || strings.Contains(text, "hush") {
				t.Errorf("%d: %d calls; %s", status, len(calls), text)
			}
			x.setResponseStatus("", 0)
			time.Sleep(10 * time.Minute)
			must.Contain(t, x.takeTitles("bad"), "[warning] slow: shop")
			must.Equal(t, x.takeTitles("a"), "w1 [resolved] alerts cannot be delivered to a receiver: bad")
		}, webhookReceiver("bad"), webhookReceiver("a"))
	}
}

func TestRetryAfterAndRemoval(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, x *testCluster) {
		x.respond = func(_ call, w http.ResponseWriter) {
			w.Header().Set("Retry-After", "100")
			w.WriteHeader(http.StatusTooManyRequests)
		}
		x.setConditions(150*time.Second, slowCondition("shop"))
		calls := x.takeCalls("a")
		if len(calls) != 2 || calls[0].key != calls[1].key {
			t.Errorf("%+v", calls)
		}
		x.configureReceivers()
		time.Sleep(5 * time.Minute)
		must.Equal(t, len(x.takeCalls("a"))+len(x.notifiers["w1"].Conditions(witness.View{})), 0)
	}, webhookReceiver("a"))
}

func TestAlertsResolvedBeforeDelivery(t *testing.T) {
	for n, want := range map[int]string{
		1:  "[warning, already resolved] slow: db0",
		30: "[warning, already resolved] 30 alerts could not be delivered",
	} {
		runInVirtualTime(t, func(t *testing.T, x *testCluster) {
			x.setResponseStatus("a", 503)
			for i := range n {
				x.setConditions(2*time.Second, slowCondition(fmt.Sprint("db", i)))
			}
			x.setConditions(5 * time.Second)
			x.setResponseStatus("", 0)
			x.takeCalls("a")
			time.Sleep(2 * time.Minute)
			if got := x.takeTitles("a"); strings.Count(got, want) != 1 || strings.Count(got, "already resolved") != 1 {
				t.Error(got)
			}
		}, webhookReceiver("a"))
	}
}

func TestSkipResolvedSendsNoResolutionToChat(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, x *testCluster) {
		x.setConditions(time.Minute, alert.NewCondition(alert.AlertsUnacknowledged, "", "three"))
		x.setConditions(time.Minute)
		must.Equal(t, len(x.takeCalls("chat")), 1)
		must.Equal(t, len(memlog.Commands[alert.Delivered](x.Node)), 2)
	}, newReceiver("chat", alert.DriverSlack, "secret", "http://chat/hush"))
}

func TestPagerDuty(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, x *testCluster) {
		x.setConditions(5*time.Second, slowCondition("shop"))
		id := memlog.Commands[alert.Delivered](x.Node)[0].Alert
		x.Must(t, alert.Acknowledge{Alert: id})
		time.Sleep(time.Minute)
		x.setConditions(time.Minute, goneCondition("shop"))
		x.setConditions(time.Minute)
		got := ""
		for _, c := range x.takeCalls("pd") {
			var e map[string]any
			must.NoError(t, json.Unmarshal([]byte(c.body), &e))
			got += fmt.Sprint(e["event_action"],
				strings.TrimPrefix(e["dedup_key"].(string), fmt.Sprint("quorate/prod/", id)), " ")
		}
		must.Equal(t, got, "trigger/1 acknowledge/1 trigger/2 resolve/1 resolve/2 ")
	}, newReceiver("pd", alert.DriverPagerDuty, "url", "http://pd/", "token", strings.Repeat("0", 32)))
}

var noQuorum = []alert.Condition{alert.NewCondition(alert.NoQuorum, "", "1 of 3")}

func TestWithoutAQuorum(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, x *testCluster) {
		x.SetLeader("")
		x.setConditions(10*time.Second, noQuorum...)
		calls := x.takeCalls("a")
		must.Equal(t, len(calls), 3)
		for _, c := range calls {
			must.Contain(t, c.body, `"subject":"quorate/prod/no-quorum"`, c.from+":7443/#/")
		}
		x.SetLeader("w1")
		x.setConditions(time.Minute)
		must.Equal(t, strings.Count(x.takeTitles("a"), "[resolved]"), 3)
	}, webhookReceiver("a"))
}

func TestFullyIsolatedWitnessDropsItsLocalAlert(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, x *testCluster) {
		x.Witness("w3").SetIsolated(true)
		x.changeAndWait(time.Second, func() {
			x.unroutable["w3"] = true
			x.conditions["w3"] = noQuorum
		})
		x.setConditions(5*time.Minute, alert.NewCondition(alert.WitnessDown, "", "w3"))
		x.Witness("w3").SetIsolated(false)
		x.changeAndWait(5*time.Minute, func() {
			x.unroutable["w3"] = false
			x.conditions = nil
		})
		must.Equal(t, x.takeTitles("a"), "w1 [warning] a witness is down\nw1 [resolved] a witness is down")
	}, webhookReceiver("a"))
}

// An isolated witness whose route to Alertmanager comes back during an attempt must see the
// leader's alerts there, and must not report a lost quorum.
func TestRouteRestoredMidAttemptCausesNoFalseAlert(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, x *testCluster) {
		x.Witness("w3").SetIsolated(true)
		open := false
		x.changeAndWait(30*time.Second, func() {
			x.conditions["w3"] = noQuorum
			x.respond = func(c call, w http.ResponseWriter) {
				if !open {
					w.WriteHeader(statusHangs)
				}
				open = true
				_ = json.NewEncoder(w).Encode([]apiAlert{{
					Labels:      map[string]string{"witness_cluster": "prod", "alert_id": "7"},
					Annotations: map[string]string{"witness": "w1"},
					UpdatedAt:   time.Now().Add(time.Second),
				}})
			}
		})
		calls := fmt.Sprint(x.takeCalls("am"))
		must.Equal(t, open && !strings.Contains(calls, alert.NoQuorum), true, calls)
	}, newReceiver("am", alert.DriverAlertmanager, "url", "http://am"))
}

func TestAlertmanagersGetAllAlertsRepeatedly(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, x *testCluster) {
		posts := func(host string) int {
			return len(slices.DeleteFunc(x.takeCalls(host), func(c call) bool { return c.body == "" }))
		}
		x.setConditions(5*time.Second, slowCondition("shop"))
		entries := len(x.Entries())
		x.takeCalls("am1")
		x.takeCalls("am2")
		time.Sleep(10 * time.Minute)
		must.Equal(t, fmt.Sprint(posts("am1"), posts("am2"), len(x.Entries())-entries), "10 10 0")
		x.setConditions(time.Minute)
		x.SetLeader("w2")
		x.takeCalls("am1")
		time.Sleep(30 * time.Minute)
		must.Equal(t, posts("am1"), 15)

		x.setResponseStatus("am1", statusHangs)
		x.takeCalls("am2")
		x.setConditions(time.Second, slowCondition("mail"))
		must.Equal(t, posts("am2") > 0, true)
		time.Sleep(2 * time.Minute)
		must.Contain(t, fmt.Sprint(x.takeCalls("am2")), "QuorateReceiverFailing", "am1 did not respond")
	}, newReceiver("am", alert.DriverAlertmanager, "url", "http://am1, http://am2"))
}

// Every triggered key is resolved. That includes a stage that worsened before its delivery was
// recorded, and stages beyond those that an alert keeps.
func TestPagerDutyKeepsNothingOpen(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, x *testCluster) {
		x.setResponseStatus("pd", statusHangs)
		x.setConditions(2*time.Second, slowCondition("shop"))
		x.setResponseStatus("", 0)
		for range 12 {
			x.setConditions(time.Minute, goneCondition("shop"))
			x.setConditions(time.Minute, slowCondition("shop"))
		}
		x.setConditions(time.Minute)
		open, rung := map[any]bool{}, 0
		for _, c := range x.takeCalls("pd") {
			var e map[string]any
			must.NoError(t, json.Unmarshal([]byte(c.body), &e))
			if key := e["dedup_key"]; e["event_action"] == "resolve" {
				delete(open, key)
			} else if !open[key] {
				open[key] = true
				rung++
			}
		}
		must.Equal(t, fmt.Sprint(rung, open), "13 map[]")
	}, newReceiver("pd", alert.DriverPagerDuty, "url", "http://pd/", "token", strings.Repeat("0", 32)))
}
