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

// retryingClient requests the reboot of a host at one witness, through an HTTP library that retries
// requests. It then determines the outcome as docs/reference/http-api.md describes.
type retryingClient struct {
	*testEnv
	host, token, key string
	library          string // library is "curl", "urllib3" or the path of a program.
	witness          *lab.Node
	sendAt           time.Time
	// If waits is set, the request asks the witness to wait for the outcome.
	waits   bool
	timeout time.Duration // With 0, the request specifies no timeout.

	response fenceResponse // response is the last response that the library received.
	// effect is the outcome that the client believes, and knownBy names the source of that belief.
	effect, knownBy string
	text            string // text is the body of the response that reported the effect.
	// deadline is the latest time at which the reboot may start.
	deadline  time.Time
	lookupErr error
}

// fenceResponse has the fields that the client needs from a response to POST /v1/fences.
type fenceResponse struct {
	Effect, Code, Key string
	Deadline          time.Time
	// Request is the request object, or only the request's ID in an error response.
	Request json.RawMessage
}

func (c *retryingClient) String() string {
	library := c.library
	if filepath.IsAbs(library) {
		library = "retryablehttp"
	}
	return fmt.Sprintf("%s by %s at %s, key %t, timeout %s: answered %q %q, %s by %s", c.host, library, c.witness.Name,
		c.key != "", c.timeout, c.response.Code, c.response.Effect, c.effect, c.knownBy)
}

// requestReboot sends the request at c.sendAt and records its effect. If the response reports no
// final effect, requestReboot looks the outcome up.
func (c *retryingClient) requestReboot() {
	url := c.witness.URL() + "/v1/fences"
	wait := "0s"
	if c.waits {
		wait = "5s"
	}
	body := fmt.Sprintf(`{"op":"reboot","host":%q,"reason":"it hangs","wait":%q,"timeout":%q}`, c.host, wait, c.timeout)
	body = strings.Replace(body, `,"timeout":"0s"`, "", 1)
	argv, start := []string{c.library, url, body, c.key}, c.sendAt
	file := filepath.Join(c.Lab.LogDir(), c.host+".json")
	switch c.library {
	// curl writes every response that it receives, and can discard those of failed attempts only if
	// it writes to a file.
	case "curl":
		argv = []string{
			"sh", "-c", `curl "$@" -o "$0"; cat "$0"`, file, "-sS", "--retry", "4", "--retry-connrefused", "--max-time",
			"10", "--cacert", c.Admin.CA, url, "-d", body,
			"-H", "Content-Type: application/json", "-H", "Authorization: Bearer " + c.token, "-H",
			"Idempotency-Key:" + c.key,
		}
	case "urllib3":
		argv = []string{
			"python3",
			filepath.Join(lab.ModuleRoot(c.t), "test/api/testdata/peers/retry.py"),
			url,
			body,
			c.key,
		}
		start = c.sendAt.Add(-2 * time.Second)
	}
	lab.Sleep(c.t, time.Until(start))
	out, err := c.Client.Exec(c.t.Context(), lab.Command{
		Argv: argv,
		Env: []string{
			"CA=" + c.Admin.CA,
			"TOKEN=" + c.token,
			fmt.Sprintf("AT=%.3f", float64(c.sendAt.UnixMilli())/1000),
		},
	})
	if json.Unmarshal([]byte(out), &c.response) != nil {
		c.response.Code = "no answer"
		c.t.Logf("%s: %.200q, exit code %d", c.host, out, lab.ExitCode(err))
	}
	c.effect = c.response.Effect
	c.knownBy = "the answer"
	c.text = out
	estimatedDeadline := time.Now().Add(cmp.Or(c.timeout, cluster.DefaultStartTimeout))
	c.deadline = cmp.Or(c.response.Deadline, estimatedDeadline)
	if c.effect != "none" && c.effect != "done" {
		c.knownBy = "a look-up"
		c.lookupErr = c.lookUpOutcome()
	}
}

// lookUpOutcome polls the witnesses in turn until the request has ended, and stores its effect. It
// finds the request by its idempotency key, or otherwise by its ID. The wait is long, because
// another witness takes over a power-on only after 90 s.
func (c *retryingClient) lookUpOutcome() (failed error) {
	var request struct{ ID uint64 }
	path := "/v1/requests?consistent=1&key=" + cmp.Or(c.key, c.response.Key)
	if cmp.Or(c.key, c.response.Key) == "" {
		if json.Unmarshal(c.response.Request, &request) != nil &&
			json.Unmarshal(c.response.Request, &request.ID) != nil {
			return fmt.Errorf("nothing to look it up by: %+v", c.response)
		}
		path = fmt.Sprintf("/v1/requests/%d?consistent=1", request.ID)
	}
	api, tries := c.Client.APIClient(5*time.Second, c.anonymousTLSConfig()), 0
	api.Token = c.token
	err := lab.PollEvery(c.t.Context(), 2*lab.DefaultTimeout, 500*time.Millisecond, "the outcome",
		func(ctx context.Context) error {
			var found struct {
				Effect   string
				Request  struct{ Status string }
				Requests []struct{ Effect, Status string }
			}
			tries++
			isPastDeadline := time.Now().After(c.deadline)
			status, text, err := api.Call(ctx, "GET", c.Nodes[tries%3].URL()+path, "", &found)
			switch {
			case err != nil || status == 503:
				return fmt.Errorf("%s %w", text, err)
			case status != 200 || len(found.Requests) > 1:
				failed = fmt.Errorf("%s: %d %s", path, status, text)
				return nil
			case len(found.Requests) == 1:
				found.Effect = found.Requests[0].Effect
				found.Request.Status = found.Requests[0].Status
			case request.ID == 0 && isPastDeadline:
				// No request has this key and the deadline has passed, so the reboot can no longer
				// start.
				found.Effect = "none"
				found.Request.Status = cluster.StatusRefused
			}
			c.effect = found.Effect
			c.text = text
			return lab.ErrorUnless(slices.Contains(
				[]string{cluster.StatusDone, cluster.StatusRefused, cluster.StatusFailed}, found.Request.Status,
			), text)
		})
	return cmp.Or(failed, err)
}

// verifyAgainstBMC compares the effect that the client believes with the commands that the BMC
// received. The host must be powered off at most once, and not after the deadline.
func (c *retryingClient) verifyAgainstBMC(quorumLostAt time.Time) {
	// A witness that takes over may repeat the power-off of a host that is already off. Such a
	// repetition does not count as a second power-off.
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
	// A command needs some time from the Raft log to the device, especially on a busy machine.
	if len(offs) > 0 && offs[0].After(c.deadline.Add(2*time.Second)) {
		c.t.Errorf("%s was powered off %s after its deadline", c.host, offs[0].Sub(c.deadline))
	}
	truth := "none"
	if len(offs) > 0 {
		truth = "done"
	}
	switch {
	case c.lookupErr != nil:
		c.t.Errorf("%s: the caller cannot find out: %v", c.host, c.lookupErr)
		// The next case is the only one in which the witnesses do not know the effect either. The
		// quorum was lost between the log entry that starts the request and the confirmation, and
		// returned after the request's deadline (docs/dev/benchmarks.md).
	case c.effect == "unknown" && c.timeout != 0 && c.sendAt.Before(quorumLostAt):
	case c.effect != truth:
		c.t.Errorf("%s: the caller believes %q; the truth is %q", c.host, c.effect, truth)
	case !on && !strings.Contains(c.text, "the power-on is unconfirmed"):
		c.t.Errorf("%s stayed off, but the response does not report the unconfirmed power-on: %s", c.host, c.text)
	case !on:
		c.effect += " but not on again"
	}
}
