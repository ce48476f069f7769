//go:build integration

package sentinel

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// reply is a RESP value. kind is its first byte.
type reply struct {
	kind  byte
	text  string
	items []reply
}

// rawClient sends inline commands, and keeps the RESP types of the replies.
type rawClient struct {
	net.Conn
	reader *bufio.Reader
}

func (s *site) dialRaw(address string) *rawClient {
	conn := lab.WaitValue(s.t, waitTimeout, address, func(ctx context.Context) (net.Conn, error) {
		return s.witnesses.Client.DialTCP(ctx, address)
	})
	s.t.Cleanup(func() { _ = conn.Close() })
	return &rawClient{conn, bufio.NewReader(conn)}
}

func (c *rawClient) runCommand(command string) (reply, error) {
	_ = c.SetDeadline(time.Now().Add(waitTimeout))
	if _, err := io.WriteString(c, command+"\r\n"); err != nil {
		return reply{}, err
	}
	return c.readReply()
}

func (c *rawClient) readReply() (reply, error) {
	line, err := c.reader.ReadString('\n')
	if err != nil {
		return reply{}, err
	}
	r := reply{kind: line[0], text: strings.TrimSpace(line[1:])}
	n, _ := strconv.Atoi(r.text)
	switch {
	case n < 0 || !strings.Contains("$=*%>", line[:1]):
		return r, nil
	case r.kind == '$' || r.kind == '=':
		data := make([]byte, n+2)
		_, err := io.ReadFull(c.reader, data)
		return reply{kind: '$', text: strings.TrimPrefix(string(data[:n]), "txt:")}, err
	case r.kind == '%':
		n *= 2
	}
	r.text = ""
	for range n {
		item, err := c.readReply()
		if err != nil {
			return r, err
		}
		r.items = append(r.items, item)
	}
	return r, nil
}

var (
	// variableText matches addresses, IDs, and the parts of an error that the witnesses omit.
	variableText = regexp.MustCompile(`10\.0\.\d+\.\d+|[0-9a-f]{40}|\d usable|, with args.*|\. Try .*`)
	// variableFields have values that depend on the installation.
	variableFields = []string{
		"version", "id", "runid", "down-after-milliseconds", "config-epoch", "num-other-sentinels",
	}
)

// compareReplies returns an error unless ours has the types and the values of theirs. A list of
// fields may omit fields, and only the first entry of a list of Sentinels is compared.
func compareReplies(ours, theirs reply) error {
	normalize := func(r reply) string { return string(r.kind) + variableText.ReplaceAllString(r.text, "") }
	if normalize(ours) != normalize(theirs) {
		return fmt.Errorf("got %c%s, want %c%s", ours.kind, ours.text, theirs.kind, theirs.text)
	}
	if len(ours.items) > 0 && slices.Contains([]string{"name", "server"}, ours.items[0].text) {
		return compareFields(ours.items, theirs.items)
	}
	isListOfFields := len(ours.items) > 0 && len(theirs.items) > 0 && len(ours.items[0].items) > 0
	if len(ours.items) != len(theirs.items) && !isListOfFields {
		return fmt.Errorf("got %d items, want %d", len(ours.items), len(theirs.items))
	}
	for i := range min(len(ours.items), len(theirs.items)) {
		if err := compareReplies(ours.items[i], theirs.items[i]); err != nil {
			return err
		}
	}
	return nil
}

func compareFields(ours, theirs []reply) error {
	values := map[string]reply{}
	for field := range slices.Chunk(theirs, 2) {
		values[field[0].text] = field[1]
	}
	for field := range slices.Chunk(ours, 2) {
		name, got := field[0].text, field[1]
		want := values[name]
		if slices.Contains(variableFields, name) {
			want.text = got.text
		}
		// Valkey reports its own name.
		if err := compareReplies(got, want); err != nil && name != "server" {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// comparedCommands each have one reply.
var comparedCommands = []string{
	"PING", "ping hello", "PING a b", "ROLE", "GET key", "INFO nothing",
	"HELLO", "HELLO 4", "HELLO x", "HELLO 2 OTHER", "AUTH a b c", "AUTH default anything", "AUTH app wrong",
	"CLIENT GETNAME", `CLIENT SETNAME "a b"`, "CLIENT SETNAME app", "CLIENT GETNAME", "CLIENT OTHER",
	"CLIENT TRACKING ON OPTIN", "CLIENT NO-EVICT ON",
	"SENTINEL", "SENTINEL other", "SENTINEL master", "SENTINEL myid", "SENTINEL masters",
	"sentinel GET-MASTER-ADDR-BY-NAME mymaster", "SENTINEL get-master-addr-by-name other",
	"SENTINEL master mymaster", "SENTINEL master other", "SENTINEL replicas mymaster", "SENTINEL slaves mymaster",
	"SENTINEL replicas other", "SENTINEL sentinels mymaster", "SENTINEL ckquorum mymaster",
	"UNSUBSCRIBE", "SUBSCRIBE a", "SUBSCRIBE a", "PSUBSCRIBE b*", "PING", "PING hello", "ROLE",
	"UNSUBSCRIBE other", "PUNSUBSCRIBE", "UNSUBSCRIBE a", "PING", "*1\r\n$-5",
}

// TestReplies compares the replies of a witness with those of a real Sentinel. It then checks that a
// Raft leader that was frozen during a switchover does not name the former primary.
func TestReplies(t *testing.T) {
	if !lab.IsFullRun() {
		t.Skip("set QUORATE_FULL=1")
	}
	t.Parallel()
	s := newSite(t, anonymousPlaintext)
	s.awaitReply(s.realSocket, "flags sentinel ", "SENTINEL", "SENTINELS", "mymaster")
	first := s.witnesses.Nodes[0].Addr(sentinelPort)
	for _, hello := range []string{"HELLO 2", "HELLO 3 SETNAME first"} {
		ours, theirs := s.dialRaw(first), s.dialRaw(s.realSentinels[0])
		for _, command := range append([]string{hello}, comparedCommands...) {
			got, want := must.Get(ours.runCommand(command))(t), must.Get(theirs.runCommand(command))(t)
			if err := compareReplies(got, want); err != nil {
				t.Errorf("%q after %s: %v", command, hello, err)
			}
		}
	}
	others := must.Get(s.dialRaw(first).runCommand("SENTINEL sentinels mymaster"))(t).items
	must.Equal(t, len(others), 2)
	for _, other := range others {
		address := net.JoinHostPort(other.items[3].text, other.items[5].text)
		must.Equal(t, must.Get(s.dialRaw(address).runCommand("SENTINEL myid"))(t).text, other.items[1].text)
	}

	const query = "SENTINEL get-master-addr-by-name mymaster"
	leader := s.witnesses.WaitLeader(t)
	waiting := s.dialRaw(leader.Addr(sentinelPort))
	must.Equal(t, must.Get(waiting.runCommand(query))(t).items[0].text, s.pair[0].host.IP())
	leader.Signal(syscall.SIGSTOP)
	s.witnesses.WaitCtlOutput(t, waitTimeout, "", "switchover", "cache", "--to", s.pair[1].name, "--reason", "test")
	s.lab.Partition(t, []*lab.Host{leader.Host}, lab.Map(s.witnesses.Others(leader), func(n *lab.Node) *lab.Host {
		return n.Host
	}))
	must.Get(io.WriteString(waiting, query+"\r\n"))(t)
	leader.Signal(syscall.SIGCONT)
	_ = waiting.SetDeadline(time.Now().Add(waitTimeout))
	if got, err := waiting.readReply(); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the deposed leader did not close the connection: %v, %v", got, err)
	}
	lab.WaitFor(t, waitTimeout, "the port to close", func() bool {
		err := s.witnesses.Client.CheckReachable(t.Context(), leader.Addr(sentinelPort))
		return errors.Is(err, syscall.ECONNREFUSED)
	})
	s.lab.Heal(t, leader.Host)
	got := lab.WaitValue(t, waitTimeout, "a reply", func(context.Context) (reply, error) {
		return s.dialRaw(leader.Addr(sentinelPort)).runCommand(query)
	})
	must.Equal(t, got.items[0].text, s.pair[1].host.IP())
}
