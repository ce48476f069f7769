//go:build integration

package api

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/witness/cluster"
)

// caller has a host rebooted through a library that repeats requests, at one witness, and then finds out what became of it
// as docs/reference/http-api.md says.
type caller struct {
	*rig
	host, token, key string
	library          string // curl, urllib3, or the path of a program
	witness          *lab.Node
	at               time.Time
	waits            bool
	timeout          time.Duration // 0: it names none

	answer          orderAnswer // the last one that the library got
	effect, knownBy string
	text            string // of the answer that gave the effect
	deadline        time.Time
	failed          error
}

type orderAnswer struct {
	Effect, Code, Key string
	Deadline          time.Time
	Request           json.RawMessage // its number in an error
}

func (c *caller) String() string {
	library := c.library
	if filepath.IsAbs(library) {
		library = "retryablehttp"
	}
	return fmt.Sprintf("%s by %s at %s, key %t, timeout %s: answered %q %q, %s by %s", c.host, library, c.witness.Name, c.key != "", c.timeout, c.answer.Code, c.answer.Effect, c.effect, c.knownBy)
}

func (c *caller) order() {
	url, wait := c.witness.URL()+"/v1/fences", map[bool]string{true: "5s", false: "0s"}[c.waits]
	order := fmt.Sprintf(`{"op":"reboot","host":%q,"reason":"it hangs","wait":%q,"timeout":%q}`, c.host, wait, c.timeout)
	order = strings.Replace(order, `,"timeout":"0s"`, "", 1)
	argv, start := []string{c.library, url, order, c.key}, c.at
	file := filepath.Join(c.Lab.LogDir(), c.host+".json")
	switch c.library {
	case "curl": // a file, for it writes every answer that it gets, and can take back only there
		argv = []string{
			"sh", "-c", `curl "$@" -o "$0"; cat "$0"`, file, "-sS", "--retry", "4", "--retry-connrefused", "--max-time", "10", "--cacert", c.Admin.CA, url, "-d", order,
			"-H", "Content-Type: application/json", "-H", "Authorization: Bearer " + c.token, "-H", "Idempotency-Key:" + c.key,
		}
	case "urllib3":
		argv, start = []string{"python3", filepath.Join(lab.ModuleRoot(c.t), "test/api/testdata/peers/retry.py"), url, order, c.key}, c.at.Add(-2*time.Second)
	}
	lab.Sleep(c.t, time.Until(start))
	out, err := c.Client.Exec(c.t.Context(), lab.Command{Argv: argv, Env: []string{"CA=" + c.Admin.CA, "TOKEN=" + c.token, fmt.Sprintf("AT=%.3f", float64(c.at.UnixMilli())/1000)}})
	if json.Unmarshal([]byte(out), &c.answer) != nil {
		c.answer.Code = "no answer"
		c.t.Logf("%s: %.200q, exit code %d", c.host, out, lab.ExitCode(err))
	}
	c.effect, c.knownBy, c.text, c.deadline = c.answer.Effect, "the answer", out, cmp.Or(c.answer.Deadline, time.Now().Add(cmp.Or(c.timeout, cluster.DefaultStartTimeout)))
	if c.effect != "none" && c.effect != "done" {
		c.knownBy, c.failed = "a look-up", c.lookUp()
	}
}

// lookUp asks until the order is over. Another witness takes a power-on over after 90 s.
func (c *caller) lookUp() (failed error) {
	var request struct{ ID uint64 }
	path := "/v1/requests?consistent=1&key=" + cmp.Or(c.key, c.answer.Key)
	if cmp.Or(c.key, c.answer.Key) == "" {
		if json.Unmarshal(c.answer.Request, &request) != nil && json.Unmarshal(c.answer.Request, &request.ID) != nil {
			return fmt.Errorf("nothing to look it up by: %+v", c.answer)
		}
		path = fmt.Sprintf("/v1/requests/%d?consistent=1", request.ID)
	}
	api, tries := c.Client.APIClient(5*time.Second, c.trust()), 0
	api.Token = c.token
	err := lab.PollEvery(c.t.Context(), 2*lab.DefaultTimeout, 500*time.Millisecond, "the outcome", func(ctx context.Context) error {
		var found struct {
			Effect   string
			Request  struct{ Status string }
			Requests []struct{ Effect, Status string }
		}
		tries++
		over := time.Now().After(c.deadline)
		status, text, err := api.Call(ctx, "GET", c.Nodes[tries%3].URL()+path, "", &found)
		switch {
		case err != nil || status == 503:
			return fmt.Errorf("%s %w", text, err)
		case status != 200 || len(found.Requests) > 1:
			failed = fmt.Errorf("%s: %d %s", path, status, text)
			return nil
		case len(found.Requests) == 1:
			found.Effect, found.Request.Status = found.Requests[0].Effect, found.Requests[0].Status
		case request.ID == 0 && over:
			found.Effect, found.Request.Status = "none", cluster.StatusRefused
		}
		c.effect, c.text = found.Effect, text
		return lab.ErrorUnless(slices.Contains([]string{cluster.StatusDone, cluster.StatusRefused, cluster.StatusFailed}, found.Request.Status), text)
	})
	return cmp.Or(failed, err)
}

// judge compares what the caller believes with what the BMC was told.
func (c *caller) judge(lost time.Time) {
	// A witness that takes over tells a machine that is off to go off. That is no second time.
	var offs []time.Time
	on := true
	for _, command := range c.bmcs[c.host].Commands() {
		if on && command.ResetType == "ForceOff" {
			offs = append(offs, command.At)
		}
		on = command.ResetType == "On"
	}
	if len(offs) > 1 {
		c.t.Errorf("%s was powered off %d times", c.host, len(offs))
	}
	// The way from the log to the device takes its time, more of it on a busy machine.
	if len(offs) > 0 && offs[0].After(c.deadline.Add(2*time.Second)) {
		c.t.Errorf("%s was powered off %s after its deadline", c.host, offs[0].Sub(c.deadline))
	}
	switch truth := map[bool]string{true: "done", false: "none"}[len(offs) > 0]; {
	case c.failed != nil:
		c.t.Errorf("%s: the caller cannot find out: %v", c.host, c.failed)
	// The one case in which the witnesses do not know either: the majority went between the entry that begins an order and
	// its proof, and came back after its deadline (docs/dev/benchmarks.md).
	case c.effect == "unknown" && c.timeout != 0 && c.at.Before(lost):
	case c.effect != truth:
		c.t.Errorf("%s: the caller believes %q; the truth is %q", c.host, c.effect, truth)
	case !on && !strings.Contains(c.text, "the power-on is unconfirmed"):
		c.t.Errorf("%s stays off, and the caller is not told: %s", c.host, c.text)
	case !on:
		c.effect += " but not on again"
	}
}
