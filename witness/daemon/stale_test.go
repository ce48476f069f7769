package daemon

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/audit"
	"github.com/quorate/quorate/witness/entry"
)

// responseText sends a request, and returns the status and body of the response as one string.
func responseText(t *testing.T, method, url, token, body string) string {
	t.Helper()
	status, raw := sendRequest(t, method, url, token, body)
	return fmt.Sprintf("%d %s", status, raw)
}

// newUserCommand returns the command that creates a user with one role.
func newUserCommand(name, role string) access.SetPrincipal {
	return access.SetPrincipal{
		Principal: access.Principal{Name: name, Kind: access.KindUser, Roles: []access.Grant{{Role: role}}},
		By:        "test",
	}
}

// A witness without a quorum must report that it is unavailable instead of rejecting a credential,
// because the other witnesses may know that credential.
func TestStaleWitnessDoesNotRejectCredentialsAsInvalid(t *testing.T) {
	t.Parallel()
	c := startTestCluster(t)
	secret := func(prefix, id string) string { return access.FormatSecret(prefix, id, strings.Repeat("s", 40)) }
	known, other := secret(access.TokenPrefix, "bob"), secret(access.TokenPrefix, "eve")
	token := access.Token{CreatedBy: "test"}
	token.ID, token.Hash, _ = access.ParseSecret(access.TokenPrefix, known)
	for _, cmd := range []entry.Command{
		newUserCommand("ann", access.RoleAdmin),
		newUserCommand("bob", access.RoleOperator),
		access.AddToken{Principal: "bob", Token: token},
	} {
		c.eventually("principals", func() error {
			_, err := c.nodes[0].node.Propose(c.ctx, cmd)
			if entry.ErrorCode(err) == entry.CodeConflict {
				return nil // An earlier attempt was committed, although its result did not arrive.
			}
			return err
		})
	}
	api := c.nodes[0].HTTPAddr
	conn := must.Get(grpc.NewClient(c.nodes[0].EtcdAddr, grpc.WithTransportCredentials(insecure.NewCredentials())))(t)
	defer conn.Close()
	read := func(token string) string {
		return fmt.Sprint(pb.NewKVClient(conn).Range(metadata.AppendToOutgoingContext(c.ctx, "token", token),
			&pb.RangeRequest{Key: []byte("x"), Serializable: true}))
	}
	requests := map[string]func() string{ // The keys are the rejections that a witness with a quorum returns.
		"the token is invalid": func() string { return responseText(t, "GET", api+"/v1/status", other, "") },
		"break-glass code is wrong": func() string {
			return responseText(t, "POST", api+"/v1/access/break-glass/use", "",
				`{"by":"eve","reason":"fire","code":"`+secret(access.BreakGlassPrefix, "one")+`"}`)
		},
		"authentication failed": func() string {
			return fmt.Sprint(pb.NewAuthClient(conn).Authenticate(c.ctx,
				&pb.AuthenticateRequest{Name: "eve", Password: other}))
		},
		"invalid auth token": func() string { return read(other) },
		"permission denied":  func() string { return read(known) },
	}
	for rejection, send := range requests {
		waitFor(t, rejection, func() bool { return strings.Contains(send(), rejection) })
	}
	c.stop[1]()
	c.stop[2]()
	waitFor(t, "it is alone", c.nodes[0].node.IsStale)
	for rejection, send := range requests {
		if got := send(); !regexp.MustCompile(`^503 .*has not caught up|Unavailable.*no leader`).MatchString(got) {
			t.Errorf("in the place of %q: %s", rejection, got)
		}
	}
	if got := responseText(t, "GET", api+"/v1/status", known, ""); !strings.HasPrefix(got, "200") {
		t.Errorf("got %s for an authenticated client, want status 200", got)
	}
}

// A restart applies the Raft log again. The replayed events must not be logged as new ones.
func TestReplayedEventsAreLoggedAsPast(t *testing.T) {
	t.Parallel()
	cfg := plaintextConfig(t, "w1", nil)
	runAndLogNote := func(text string) string {
		f := must.Get(os.Create(filepath.Join(t.TempDir(), "log")))(t)
		defer f.Close()
		s, stop := startWitness(t, cfg, slog.New(slog.NewTextHandler(f, nil)))
		waitFor(t, text, func() bool {
			_, err := s.node.Propose(t.Context(), audit.Note{Witness: "w1", Kind: audit.NoteDisk, Text: text})
			return err == nil
		})
		stop()
		return string(must.ReadFile(t, f.Name()))
	}
	runAndLogNote("of last week")
	log := runAndLogNote("of today")
	for _, want := range []string{
		`level=INFO msg="earlier, at 20\S+Z: .*of last week.* past=`,
		`level=(WARN|ERROR) msg=".*of today.* event=`,
	} {
		if !regexp.MustCompile(want).MatchString(log) {
			t.Errorf("no %s in\n%s", want, log)
		}
	}
}

// The other witnesses remember that a stopped witness is an appliance, and suggest no command that
// requires a login.
func TestAdviceForAnAppliance(t *testing.T) {
	t.Setenv(hw.NotifyStateEnv, "1")
	c := startTestCluster(t)
	waitFor(t, "w3 has greeted", func() bool { return c.nodes[0].node.Witnesses()[2].Meta != nil })
	c.stop[2]()
	waitFor(t, "w3 is missed", func() bool { return !c.nodes[0].node.View().WitnessHealth().Status.OK() })
	for _, path := range []string{"/v1/drift", "/v1/status"} {
		got := responseText(t, "GET", c.nodes[0].HTTPAddr+path, "", "")
		if strings.Contains(got, `"host":"w3"`) || !strings.Contains(got, "power button") {
			t.Errorf("%s: %s", path, got)
		}
	}
}
