package main

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/quorate/quorate/cmd/witnessctl/cli"
	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/daemon"
)

// demoHosts lets only one demo run at a time, because its hosts have fixed addresses and ports.
var demoHosts sync.Mutex

// TestDemo runs the whole demo, which checks the evidence and the acknowledged commits itself.
// The same run checks the picture in the README.
func TestDemo(t *testing.T) {
	t.Parallel()
	demoHosts.Lock()
	defer demoHosts.Unlock()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	var out, logs bytes.Buffer
	err := Run(ctx, Options{Out: &out, StartWitness: func(ctx context.Context, n WitnessConfig) error {
		log := slog.New(slog.DiscardHandler)
		if n.Name == "w1" {
			log = slog.New(slog.NewTextHandler(&logs, nil))
		}
		return daemon.Run(ctx, daemon.Options{Config: demoConfig(n), Log: log})
	}})
	if err != nil {
		t.Fatalf("%v\n%s\nlog of w1:\n%s", err, out.String(), logs.String())
	}
	checkPicture(t, out.String())
	for line := range strings.SplitSeq(out.String(), "\n") {
		if utf8.RuneCountInString(line) > usererror.Width {
			t.Errorf("this line is longer than %d characters: %s", usererror.Width, line)
		}
	}
	if testing.Verbose() {
		_, _ = os.Stdout.Write(out.Bytes())
	}
}

// TestRecoveryFromInjectedFailures injects failures into a running demo with the commands that the
// demo prints. It then follows only the advice of `witnessctl status` until the cluster is
// protected again.
func TestRecoveryFromInjectedFailures(t *testing.T) {
	t.Parallel()
	demoHosts.Lock()
	defer demoHosts.Unlock()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	// Each wait has its own limit, because all steps are slow under the race detector on a busy
	// machine. The demo keeps running after the limit, so that a failure can report the status.
	const waitLimit = 3 * time.Minute
	r, w := io.Pipe()
	ended := make(chan error, 1)
	go func() {
		err := Run(ctx, Options{
			Out:         w,
			SkipFailure: true,
			StartWitness: func(ctx context.Context, n WitnessConfig) error {
				return daemon.Run(ctx, daemon.Options{Config: demoConfig(n), Log: slog.New(slog.DiscardHandler)})
			},
		})
		_ = w.CloseWithError(io.EOF)
		ended <- err
	}()
	actionURLs, servers := map[string]string{}, ""
	lines := bufio.NewScanner(r)
	for lines.Scan() && actionURLs["return"] == "" {
		if _, list, ok := strings.Cut(lines.Text(), "export QUORATE_SERVER="); ok {
			servers = list
		}
		if _, curlArgs, ok := strings.Cut(lines.Text(), "curl -X POST "); ok {
			url, _, _ := strings.Cut(curlArgs, " ")
			actionURLs[strings.Split(url, "/")[3]] = url
		}
	}
	if actionURLs["return"] == "" {
		t.Fatalf("the demo did not start: %v", <-ended)
	}
	go func() { _, _ = io.Copy(io.Discard, r) }()
	ctl := func(args string) string {
		var out strings.Builder
		cli.Run(ctx, strings.Fields(args+" --server "+servers), strings.NewReader(""), &out, &out)
		return usererror.Unwrap(out.String())
	}
	awaitStatus := func(what string) {
		t.Helper()
		deadline := time.Now().Add(waitLimit)
		var text string
		for text = ctl("status"); !strings.Contains(text, what); text = ctl("status") {
			if time.Now().After(deadline) {
				t.Fatalf("the status never contained %q:\n%s", what, text)
			}
			time.Sleep(200 * time.Millisecond)
		}
	}
	postAction := func(what string) {
		t.Helper()
		res := must.Get(http.Post(actionURLs[what], "", nil))(t)
		defer res.Body.Close()
		if body := must.Get(io.ReadAll(res.Body))(t); res.StatusCode != http.StatusOK {
			t.Fatalf("%s: %s: %s", actionURLs[what], res.Status, body)
		}
	}
	awaitStatus("protected: ")
	checkScene(t, servers)
	postAction("lose")
	awaitStatus("w3$ systemctl restart witnessd")
	postAction("return")
	awaitStatus("3 of 3 witnesses are up")
	postAction("kill")
	deadline := time.Now().Add(waitLimit)
	for !strings.Contains(ctl("events"), "is being powered on automatically") {
		if time.Now().After(deadline) {
			t.Fatalf("the fenced host is never powered on:\n%s", ctl("status"))
		}
		time.Sleep(200 * time.Millisecond)
	}
	repair := func() {
		t.Helper()
		for deadline := time.Now().Add(waitLimit); time.Now().Before(deadline); {
			text := ctl("status")
			if strings.HasPrefix(text, "protected: ") {
				return
			}
			if _, command, ok := strings.Cut(text, "$ witnessctl fence on "); ok {
				t.Log(ctl("fence on " + strings.Fields(command)[0] + " --reason back"))
			}
			time.Sleep(200 * time.Millisecond)
		}
		t.Fatalf("the cluster did not become protected again:\n%s\n%s", ctl("status"), ctl("events"))
	}
	repair()
	postAction("freeze")
	awaitStatus("$ witnessctl fence test ")
	postAction("thaw")
	postAction("cut")
	postAction("restore")
	repair()
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}
