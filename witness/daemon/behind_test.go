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

// answerOf returns status and body of the answer to a request as one text.
func answerOf(t *testing.T, method, url, token, body string) string {
	t.Helper()
	status, raw := ask(t, method, url, token, body)
	return fmt.Sprintf("%d %s", status, raw)
}

func person(name, role string) access.SetPrincipal {
	return access.SetPrincipal{Principal: access.Principal{Name: name, Kind: access.KindUser, Roles: []access.Grant{{Role: role}}}, By: "test"}
}

// TestBehindAtEveryDoor: whom a witness without the others does not know, they may know.
func TestBehindAtEveryDoor(t *testing.T) {
	t.Parallel()
	c := startTrio(t)
	secret := func(prefix, id string) string { return access.FormatSecret(prefix, id, strings.Repeat("s", 40)) }
	known, other := secret(access.TokenPrefix, "bob"), secret(access.TokenPrefix, "eve")
	token := access.Token{CreatedBy: "test"}
	token.ID, token.Hash, _ = access.ParseSecret(access.TokenPrefix, known)
	for _, cmd := range []entry.Command{person("ann", access.RoleAdmin), person("bob", access.RoleOperator), access.AddToken{Principal: "bob", Token: token}} {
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
		return fmt.Sprint(pb.NewKVClient(conn).Range(metadata.AppendToOutgoingContext(c.ctx, "token", token), &pb.RangeRequest{Key: []byte("x"), Serializable: true}))
	}
	doors := map[string]func() string{ // by what a witness in touch says
		"the token is invalid": func() string { return answerOf(t, "GET", api+"/v1/status", other, "") },
		"break-glass code is wrong": func() string {
			return answerOf(t, "POST", api+"/v1/access/break-glass/use", "", `{"by":"eve","reason":"fire","code":"`+secret(access.BreakGlassPrefix, "one")+`"}`)
		},
		"authentication failed": func() string {
			return fmt.Sprint(pb.NewAuthClient(conn).Authenticate(c.ctx, &pb.AuthenticateRequest{Name: "eve", Password: other}))
		},
		"invalid auth token": func() string { return read(other) },
		"permission denied":  func() string { return read(known) },
	}
	for final, knock := range doors {
		waitFor(t, final, func() bool { return strings.Contains(knock(), final) })
	}
	c.stop[1]()
	c.stop[2]()
	waitFor(t, "it is alone", c.nodes[0].node.IsStale)
	for final, knock := range doors {
		if got := knock(); !regexp.MustCompile(`^503 .*has not caught up|Unavailable.*no leader`).MatchString(got) {
			t.Errorf("in the place of %q: %s", final, got)
		}
	}
	if got := answerOf(t, "GET", api+"/v1/status", known, ""); !strings.HasPrefix(got, "200") {
		t.Errorf("somebody who is known: %s", got)
	}
}

// TestOldEventsAreNoNews: a restart applies the log again.
func TestOldEventsAreNoNews(t *testing.T) {
	t.Parallel()
	cfg := inClear(t, "w1", nil)
	life := func(text string) string {
		f := must.Get(os.Create(filepath.Join(t.TempDir(), "log")))(t)
		defer f.Close()
		s, stop := serve(t, cfg, slog.New(slog.NewTextHandler(f, nil)))
		waitFor(t, text, func() bool {
			_, err := s.node.Propose(t.Context(), audit.Note{Node: "w1", Kind: audit.NoteDisk, Text: text})
			return err == nil
		})
		stop()
		return string(must.ReadFile(t, f.Name()))
	}
	life("of last week")
	log := life("of today")
	for _, want := range []string{`level=INFO msg="earlier, at 20\S+Z: .*of last week.* past=`, `level=(WARN|ERROR) msg=".*of today.* event=`} {
		if !regexp.MustCompile(want).MatchString(log) {
			t.Errorf("no %s in\n%s", want, log)
		}
	}
}

// TestAdviceForAnAppliance: the others remember that nobody can log in to one that is gone.
func TestAdviceForAnAppliance(t *testing.T) {
	t.Setenv(hw.NotifyStateEnv, "1")
	c := startTrio(t)
	waitFor(t, "w3 has greeted", func() bool { return c.nodes[0].node.Witnesses()[2].Meta != nil })
	c.stop[2]()
	waitFor(t, "w3 is missed", func() bool { return !c.nodes[0].node.View().WitnessHealth().Status.OK() })
	for _, path := range []string{"/v1/drift", "/v1/status"} {
		if got := answerOf(t, "GET", c.nodes[0].HTTPAddr+path, "", ""); strings.Contains(got, `"host":"w3"`) || !strings.Contains(got, "power button") {
			t.Errorf("%s: %s", path, got)
		}
	}
}
