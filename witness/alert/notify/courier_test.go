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

// trio is three couriers with their watchers on one log.
type trio struct {
	*memlog.Node
	t        *testing.T
	couriers map[string]*Notifier
	stop     map[string]func()

	mu     sync.Mutex
	wrong  map[string][]alert.Condition // by witness; "" for all
	heard  []call
	answer func(call, http.ResponseWriter) // nil: 200
	cut    map[string]bool                 // witnesses that reach no receiver
}

// call is a request that has reached a receiver.
type call struct{ from, host, path, key, body string }

func to(name, driver string, settings ...string) alert.Receiver {
	r := alert.Receiver{Name: name, Driver: driver, Settings: map[string]string{}}
	for pair := range slices.Chunk(settings, 2) {
		r.Settings[pair[0]] = pair[1]
	}
	return r
}

func hook(name string) alert.Receiver {
	return to(name, alert.DriverWebhook, "url", "http://"+name+"/hush")
}

// start runs a trio; without dial its receivers are in memory.
func start(t *testing.T, dial Dial, receivers ...alert.Receiver) *trio {
	x := &trio{Node: memlog.New("w1", "w2", "w3"), t: t, couriers: map[string]*Notifier{}, stop: map[string]func(){}, wrong: map[string][]alert.Condition{}, cut: map[string]bool{}}
	x.declare(receivers...)
	for _, name := range []string{"w1", "w2", "w3"} {
		n := x.Witness(name)
		c := &Notifier{
			Node: n, WitnessCluster: "prod", APIURL: "https://" + name + ":7443", Dial: dial, Metrics: NewMetrics(prometheus.NewRegistry()), Log: slog.New(slog.DiscardHandler),
			DecryptSettings: func(_ string, s map[string]string) (map[string]string, error) { return s, nil },
		}
		if dial == nil {
			c.Dial = x.dial(name)
		}
		w := &watch.Watcher{Node: n, Conditions: func(v witness.View) []alert.Condition {
			x.mu.Lock()
			defer x.mu.Unlock()
			return slices.Concat(x.wrong[""], x.wrong[name], c.Conditions(v))
		}}
		c.ReplicatedOutbox, c.LocalOutbox, x.couriers[name] = w.ReplicatedOutbox(), w.LocalOutbox(), c
		n.SetCallHandler(c.HandleRPC)
		memlog.Go(t, w.Run)
		x.stop[name] = memlog.Go(t, c.Run)
	}
	return x
}

func (x *trio) declare(receivers ...alert.Receiver) {
	x.Must(x.t, witness.Configure{Config: witness.Config{Receivers: receivers, Alerts: alert.Policy{ResolveAfter: 1e9, FlapWindow: 1}}})
}

func (x *trio) dial(from string) Dial {
	return func(context.Context, string, string) (net.Conn, error) {
		x.mu.Lock()
		defer x.mu.Unlock()
		if x.cut[from] {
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
			c, w := call{from, r.Host, r.URL.Path, r.Header.Get("Idempotency-Key"), string(body)}, httptest.NewRecorder()
			x.mu.Lock()
			x.heard = append(x.heard, c)
			if x.answer != nil {
				x.answer(c, w)
			}
			x.mu.Unlock()
			if w.Code == hangs {
				_, _ = io.Copy(io.Discard, far)
			}
			_ = w.Result().Write(far)
		}()
		return near, nil
	}
}

const hangs = 599

// do changes something, and lets time pass.
func (x *trio) do(wait time.Duration, change func()) {
	x.mu.Lock()
	change()
	x.mu.Unlock()
	time.Sleep(wait)
}

func (x *trio) see(wait time.Duration, wrong ...alert.Condition) {
	x.do(wait, func() { x.wrong[""] = wrong })
}

// answers has a host answer with a status, and all others with 200.
func (x *trio) answers(host string, status int) {
	x.do(0, func() {
		x.answer = func(c call, w http.ResponseWriter) {
			if c.host == host {
				http.Error(w, "hush", status)
			}
		}
	})
}

// take returns the calls to a host since it was last asked.
func (x *trio) take(host string) (out []call) {
	x.do(0, func() {
		x.heard = slices.DeleteFunc(x.heard, func(c call) bool {
			if c.host == host {
				out = append(out, c)
			}
			return c.host == host
		})
	})
	return out
}

// told returns who has sent which events to a webhook since it was last asked.
func (x *trio) told(host string) string {
	var out []string
	for _, c := range x.take(host) {
		var event struct {
			Data struct{ Title string }
		}
		must.NoError(x.t, json.Unmarshal([]byte(c.body), &event))
		out = append(out, c.from+" "+strings.TrimSuffix(event.Data.Title, " (prod)"))
	}
	return strings.Join(out, "\n")
}

// slow and gone are of kinds that have no row, and so need no time to prove themselves.
func slow(name string) alert.Condition {
	return alert.Condition{Kind: "slow", Subject: "cluster/" + name, Text: "it is slow"}
}

func gone(name string) alert.Condition {
	return alert.Condition{Kind: "all-gone", Subject: "cluster/" + name, Severity: alert.Critical, Text: "it is gone"}
}

func inBubble(t *testing.T, test func(*testing.T, *trio), receivers ...alert.Receiver) {
	synctest.Test(t, func(t *testing.T) { test(t, start(t, nil, receivers...)) })
}

func TestANewLeaderNeitherRepeatsNorForgets(t *testing.T) {
	inBubble(t, func(t *testing.T, x *trio) {
		x.see(5*time.Second, slow("shop"))
		must.Equal(t, x.told("a"), "w1 [warning] slow: shop")
		x.Witness("w1").SetIsolated(true) // it does not know that it leads no more
		x.Must(t, alert.Revision{NotificationType: alert.NotificationRaised, Receivers: []string{"a"}, Assessment: alert.Assessment{RootCause: "cluster/mail", Rank: 3, Severity: alert.Warning, Conditions: []alert.Condition{slow("mail")}}})
		x.see(time.Minute, slow("shop"), slow("mail"))
		must.Equal(t, x.told("a"), "")
		x.SetLeader("w2")
		time.Sleep(time.Minute)
		must.Equal(t, x.told("a"), "w2 [warning] slow: mail")
		x.see(time.Minute, slow("mail"))
		must.Equal(t, x.told("a"), "w2 [resolved] slow: shop")
	}, hook("a"))
}

func TestAnotherWitnessIsTried(t *testing.T) {
	inBubble(t, func(t *testing.T, x *trio) {
		x.do(0, func() { x.cut["w1"], x.cut["w2"] = true, true })
		x.see(time.Minute, slow("shop"))
		must.Equal(t, x.told("a"), "w3 [warning] slow: shop")
		must.Equal(t, memlog.Commands[alert.Delivered](x.Node)[0].Via, "w3")

		reached := must.Get(x.couriers["w2"].SendTest(t.Context(), "a"))(t)
		must.Equal(t, fmt.Sprint(reached), "map[w1:a did not respond: no route to host w2:a did not respond: no route to host w3:]")
		must.Equal(t, x.told("a"), "w3 [TEST] w3 can send alerts to a")

		id := memlog.Commands[alert.Delivered](x.Node)[0].Alert
		for _, abuse := range []string{`"receiver":"b"`, `"receiver":"a","target":1`, `"receiver":"a"`, fmt.Sprintf(`"receiver":"a","alerts":[%d]`, id), `"receiver":"a","ack":true`} {
			_, _ = x.couriers["w3"].HandleRPC(t.Context(), "w1", []byte("{"+abuse+"}"))
			must.Equal(t, x.told("a"), "", abuse)
		}
	}, hook("a"))
}

func TestAReceiverThatFailsHoldsUpNothingAndIsShown(t *testing.T) {
	for status, most := range map[int]int{hangs: 60, 503: 75, 401: 75, 400: 2} {
		inBubble(t, func(t *testing.T, x *trio) {
			x.answers("bad", status)
			x.see(time.Second, slow("shop"))
			must.Equal(t, x.told("a"), "w1 [warning] slow: shop")
			time.Sleep(10 * time.Minute)
			must.Equal(t, x.told("a"), "w1 [warning] alerts cannot be delivered to a receiver: bad")
			text := x.couriers["w1"].Conditions(witness.View{})[0].Text
			if calls := x.take("bad"); len(calls) > most || calls[0].key == "" || strings.Contains(text, "hush") {
				t.Errorf("%d: %d calls; %s", status, len(calls), text)
			}
			x.answers("", 0)
			time.Sleep(10 * time.Minute)
			must.Contain(t, x.told("bad"), "[warning] slow: shop")
			must.Equal(t, x.told("a"), "w1 [resolved] alerts cannot be delivered to a receiver: bad")
		}, hook("bad"), hook("a"))
	}
}

func TestRetryAfterAndRemoval(t *testing.T) {
	inBubble(t, func(t *testing.T, x *trio) {
		x.answer = func(_ call, w http.ResponseWriter) {
			w.Header().Set("Retry-After", "100")
			w.WriteHeader(http.StatusTooManyRequests)
		}
		x.see(150*time.Second, slow("shop"))
		calls := x.take("a")
		if len(calls) != 2 || calls[0].key != calls[1].key {
			t.Errorf("%+v", calls)
		}
		x.declare()
		time.Sleep(5 * time.Minute)
		must.Equal(t, len(x.take("a"))+len(x.couriers["w1"].Conditions(witness.View{})), 0)
	}, hook("a"))
}

func TestWhatEndedUntold(t *testing.T) {
	for n, want := range map[int]string{1: "[warning, already resolved] slow: db0", 30: "[warning, already resolved] 30 alerts could not be delivered"} {
		inBubble(t, func(t *testing.T, x *trio) {
			x.answers("a", 503)
			for i := range n {
				x.see(2*time.Second, slow(fmt.Sprint("db", i)))
			}
			x.see(5 * time.Second)
			x.answers("", 0)
			x.take("a")
			time.Sleep(2 * time.Minute)
			if got := x.told("a"); strings.Count(got, want) != 1 || strings.Count(got, "already resolved") != 1 {
				t.Error(got)
			}
		}, hook("a"))
	}
}

func TestNewsHasNoEndForPeople(t *testing.T) {
	inBubble(t, func(t *testing.T, x *trio) {
		x.see(time.Minute, alert.NewCondition(alert.AlertsUnacknowledged, "", "three"))
		x.see(time.Minute)
		must.Equal(t, len(x.take("chat")), 1)
		must.Equal(t, len(memlog.Commands[alert.Delivered](x.Node)), 2)
	}, to("chat", alert.DriverSlack, "secret", "http://chat/hush"))
}

func TestPagerDuty(t *testing.T) {
	inBubble(t, func(t *testing.T, x *trio) {
		x.see(5*time.Second, slow("shop"))
		id := memlog.Commands[alert.Delivered](x.Node)[0].Alert
		x.Must(t, alert.Acknowledge{Alert: id})
		time.Sleep(time.Minute)
		x.see(time.Minute, gone("shop"))
		x.see(time.Minute)
		got := ""
		for _, c := range x.take("pd") {
			var e map[string]any
			must.NoError(t, json.Unmarshal([]byte(c.body), &e))
			got += fmt.Sprint(e["event_action"], strings.TrimPrefix(e["dedup_key"].(string), fmt.Sprint("quorate/prod/", id)), " ")
		}
		must.Equal(t, got, "trigger/1 acknowledge/1 trigger/2 resolve/1 resolve/2 ")
	}, to("pd", alert.DriverPagerDuty, "url", "http://pd/", "token", strings.Repeat("0", 32)))
}

var noQuorum = []alert.Condition{alert.NewCondition(alert.NoQuorum, "", "1 of 3")}

func TestWithoutAQuorum(t *testing.T) {
	inBubble(t, func(t *testing.T, x *trio) {
		x.SetLeader("")
		x.see(10*time.Second, noQuorum...)
		calls := x.take("a")
		must.Equal(t, len(calls), 3)
		for _, c := range calls {
			must.Contain(t, c.body, `"subject":"quorate/prod/no-quorum"`, c.from+":7443/#/")
		}
		x.SetLeader("w1")
		x.see(time.Minute)
		must.Equal(t, strings.Count(x.told("a"), "[resolved]"), 3)
	}, hook("a"))
}

func TestAWitnessThatWasCutOffFromAllAddsNothing(t *testing.T) {
	inBubble(t, func(t *testing.T, x *trio) {
		x.Witness("w3").SetIsolated(true)
		x.do(time.Second, func() { x.cut["w3"], x.wrong["w3"] = true, noQuorum })
		x.see(5*time.Minute, alert.NewCondition(alert.WitnessDown, "", "w3"))
		x.Witness("w3").SetIsolated(false)
		x.do(5*time.Minute, func() { x.cut["w3"], x.wrong = false, nil })
		must.Equal(t, x.told("a"), "w1 [warning] a witness is down\nw1 [resolved] a witness is down")
	}, hook("a"))
}

func TestAWayThatOpensAmidAnAttemptIsNoLostQuorum(t *testing.T) {
	inBubble(t, func(t *testing.T, x *trio) {
		x.Witness("w3").SetIsolated(true)
		open := false
		x.do(30*time.Second, func() {
			x.wrong["w3"] = noQuorum
			x.answer = func(c call, w http.ResponseWriter) {
				if !open {
					w.WriteHeader(hangs)
				}
				open = true
				_ = json.NewEncoder(w).Encode([]posted{{
					Labels: map[string]string{"witness_cluster": "prod", "alert_id": "7"}, Annotations: map[string]string{"witness": "w1"}, UpdatedAt: time.Now().Add(time.Second),
				}})
			}
		})
		calls := fmt.Sprint(x.take("am"))
		must.Equal(t, open && !strings.Contains(calls, alert.NoQuorum), true, calls)
	}, to("am", alert.DriverAlertmanager, "url", "http://am"))
}

func TestAlertmanagersGetAllAgainAndAgain(t *testing.T) {
	inBubble(t, func(t *testing.T, x *trio) {
		posts := func(host string) int {
			return len(slices.DeleteFunc(x.take(host), func(c call) bool { return c.body == "" }))
		}
		x.see(5*time.Second, slow("shop"))
		entries := len(x.Entries())
		x.take("am1")
		x.take("am2")
		time.Sleep(10 * time.Minute)
		must.Equal(t, fmt.Sprint(posts("am1"), posts("am2"), len(x.Entries())-entries), "10 10 0")
		x.see(time.Minute)
		x.SetLeader("w2")
		x.take("am1")
		time.Sleep(30 * time.Minute)
		must.Equal(t, posts("am1"), 15)

		x.answers("am1", hangs)
		x.take("am2")
		x.see(time.Second, slow("mail"))
		must.Equal(t, posts("am2") > 0, true)
		time.Sleep(2 * time.Minute)
		must.Contain(t, fmt.Sprint(x.take("am2")), "QuorateReceiverFailing", "am1 did not respond")
	}, to("am", alert.DriverAlertmanager, "url", "http://am1, http://am2"))
}

// Whatever was triggered is resolved: also what got worse before it was recorded as taken, and beyond the stages that are kept.
func TestPagerDutyKeepsNothingOpen(t *testing.T) {
	inBubble(t, func(t *testing.T, x *trio) {
		x.answers("pd", hangs)
		x.see(2*time.Second, slow("shop"))
		x.answers("", 0)
		for range 12 {
			x.see(time.Minute, gone("shop"))
			x.see(time.Minute, slow("shop"))
		}
		x.see(time.Minute)
		open, rung := map[any]bool{}, 0
		for _, c := range x.take("pd") {
			var e map[string]any
			must.NoError(t, json.Unmarshal([]byte(c.body), &e))
			if key := e["dedup_key"]; e["event_action"] == "resolve" {
				delete(open, key)
			} else if !open[key] {
				open[key], rung = true, rung+1
			}
		}
		must.Equal(t, fmt.Sprint(rung, open), "13 map[]")
	}, to("pd", alert.DriverPagerDuty, "url", "http://pd/", "token", strings.Repeat("0", 32)))
}
