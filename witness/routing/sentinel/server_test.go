package sentinel

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

const (
	queryPrimary = "SENTINEL get-master-addr-by-name mycache"
	addressOfA   = "*[10.0.0.1 6379]"
	addressOfB   = "*[10.0.0.2 6379]"
	nullArray    = "*-1"
)

func TestPrimaryIsNamedOnlyAfterItsPromotion(t *testing.T) {
	t.Parallel()
	f := newFixture(t, Access{})
	client, subscriber := f.connectClient(), f.connectClient()
	subscriber.expectReply("HELLO 3", "%[server redis")
	subscriber.expectReply("SUBSCRIBE +switch-master", ">[subscribe +switch-master :1]")
	subscriber.expectReply("PSUBSCRIBE [-+]odown", ">[psubscribe [-+]odown :2]")
	client.expectReply(queryPrimary, addressOfA)

	f.releaseLease("cache")
	client.expectReply(queryPrimary, nullArray)
	f.acquireLease("cache", "b")
	client.expectReply(queryPrimary, nullArray)
	client.expectReply("SENTINEL master mycache", "ip  port 0 runid  flags s_down,o_down,master,disconnected")
	client.expectReply("INFO", "name=mycache,status=odown")
	f.finishPromotion("cache", "b")
	client.expectReply(queryPrimary, addressOfB)
	must.Equal(t, subscriber.readReply(), ">[message +switch-master mycache 10.0.0.1 6379 10.0.0.2 6379]")
	must.Equal(t, subscriber.readReply(), ">[pmessage [-+]odown -odown master mycache 10.0.0.2 6379]")
}

func TestFailedPrimaryIsNamedUntilItIsFenced(t *testing.T) {
	t.Parallel()
	f := newFixture(t, Access{})
	client := f.connectClient()
	f.node.ExpireLease(t, newUpdate("cache", "a", true).Session)
	f.node.ExpireLease(t, newUpdate("queue", "a", true).Session)
	client.expectReply(queryPrimary, addressOfA)
	f.waitUntil("the fencing of a", func() bool {
		if decision := witness.Decide(f.node.View()); decision != nil {
			f.node.Must(t, cluster.DecisionCmd{Decision: *decision})
		}
		for _, action := range f.node.State().PendingActions() {
			f.node.Must(t, cluster.ActionResult{
				Action: action.ID, Executor: "w1",
				Outcome: cluster.OutcomeConfirmed, EvidenceKind: host.EvidenceObservedOff,
			})
		}
		return f.node.State().Host("a").Fenced
	})
	client.expectReply(queryPrimary, nullArray)
	f.acquireLease("cache", "b")
	f.finishPromotion("cache", "b")
	client.expectReply(queryPrimary, addressOfB)
	client.expectReply("SENTINEL replicas mycache", "*[]")
}

func TestMissedEpochIsAnnounced(t *testing.T) {
	t.Parallel()
	f := newFixture(t, Access{})
	var source eventSource
	publishesSwitch := func() bool {
		events := source.advance(f.server.listMasters(f.node.State(), unrestrictedCaller))
		return slices.ContainsFunc(events, func(e event) bool { return e.channel == "+switch-master" })
	}
	must.Equal(t, publishesSwitch(), false)
	f.switchOver("cache", "a")
	must.Equal(t, publishesSwitch(), false)
	f.switchOver("cache", "b")
	f.switchOver("cache", "a")
	must.Equal(t, publishesSwitch(), true)
	must.Equal(t, publishesSwitch(), false)
}

func TestReplicaListShowsFailures(t *testing.T) {
	t.Parallel()
	f := newFixture(t, Access{})
	client := f.connectClient()
	const query = "SENTINEL replicas mycache"
	primary, replica := newUpdate("cache", "a", true), newUpdate("cache", "b", false)
	primary.Report.Position = api.Position{"history": 1}
	replica.Report.Position = primary.Report.Position
	replica.Report.Follows = f.node.State().Cluster("cache").Epoch
	f.node.Must(t, primary, replica)
	client.expectReply(query, "flags slave role-reported slave master-link-status ok")

	replica.Report.LinkError = "the password is wrong"
	f.node.Must(t, replica)
	client.expectReply(query, "flags slave role-reported slave master-link-status err")

	replica.Report.Ready = false
	f.node.Must(t, replica)
	client.expectReply(query, "flags s_down,slave,disconnected")
	client.expectReply(query, "s-down-time")
}

func TestLaggingWitnessCatchesUpBeforeItResponds(t *testing.T) {
	t.Parallel()
	f := newFixture(t, Access{})
	client := f.connectClient()
	before := f.node.State()
	f.switchOver("cache", "b")
	for command, want := range map[string]string{
		queryPrimary:              addressOfB,
		"SENTINEL masters":        "name mycache ip 10.0.0.2",
		"SENTINEL master mycache": "ip 10.0.0.2",
		"INFO sentinel":           "name=mycache,status=ok,address=10.0.0.2:6379",
	} {
		f.node.oldState.Store(before)
		client.expectReply(command, want)
	}
}

func TestWitnessWithoutQuorumClosesEverything(t *testing.T) {
	t.Parallel()
	f := newFixture(t, Access{})
	for _, setFault := range []func(bool){f.node.SetIsolated, f.outOfService.Store} {
		client, subscriber := f.connectClient(), f.connectClient()
		subscriber.expectReply("SUBSCRIBE +switch-master", "subscribe")
		setFault(true)
		client.expectReply(queryPrimary, closedReply)
		must.Equal(t, subscriber.readReply(), closedReply)
		if conn, err := net.Dial("tcp", f.server.Listen); err == nil {
			_ = conn.Close()
			t.Error("the port is open without a quorum")
		}
		setFault(false)
		f.connectClient().expectReply(queryPrimary, addressOfA)
	}
}

func TestClientsShareOnlyBarriersThatStartLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		barriers := 0
		c := &confirmer{timeout: time.Second, wake: make(chan struct{}, 1)}
		c.barrier = func(context.Context) error {
			barriers++
			time.Sleep(100 * time.Millisecond)
			return nil
		}
		stop := must.Run(t, c.run)
		var clients sync.WaitGroup
		confirm := func() {
			if err := c.confirm(t.Context()); err != nil {
				t.Error(err)
			}
		}
		clients.Go(confirm)
		synctest.Wait()
		for range 1000 {
			clients.Go(confirm)
		}
		clients.Wait()
		must.Equal(t, barriers, 2)

		c.barrier = func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
		must.Equal(t, c.confirm(t.Context()), errUnconfirmed)
		stop()
	})
}

func TestTokensShowOnlyReadableClusters(t *testing.T) {
	t.Parallel()
	f := newFixture(t, Access{})
	anonymous := f.connectClient()
	anonymous.expectReply("AUTH 'the password of the servers'", "+OK")
	anonymous.expectReply("SUBSCRIBE +switch-master", "subscribe")
	f.addPrincipal("anna", access.Grant{Role: access.RoleAdmin})
	must.Equal(t, anonymous.readReply(), closedReply)

	token := f.addPrincipal("app", access.Grant{Role: access.RoleViewer, Cluster: "cache"})
	client := f.connectClient()
	client.expectReply(queryPrimary, "-NOAUTH")
	client.expectReply("SUBSCRIBE +switch-master", "-NOAUTH")
	client.expectReply("AUTH "+token+"x", "-WRONGPASS")
	must.Equal(t, f.rejections.Load(), 2)
	client.expectReply("HELLO 3 AUTH default "+token, "proto :3")
	client.expectReply("ROLE", "*[sentinel *[mycache]]")
	client.expectReply("SENTINEL master myqueue", "-ERR No such master")
	client.expectReply("SENTINEL get-master-addr-by-name myqueue", "_")
	client.expectReply("SUBSCRIBE +switch-master", "subscribe")
	f.switchOver("queue", "b")
	f.switchOver("cache", "b")
	must.Contain(t, client.readReply(), "+switch-master mycache")

	idle := f.connectClient()
	idle.expectReply("AUTH "+token, "+OK")
	f.node.Must(t, access.RevokeToken{ID: "idapp", By: "anna"})
	must.Equal(t, client.readReply(), closedReply)
	idle.expectReply(queryPrimary, "-NOAUTH")
	must.Equal(t, idle.readReply(), closedReply)
}

func TestAnonymousAccessAndSharedPassword(t *testing.T) {
	t.Parallel()
	open := newFixture(t, Access{Anonymous: true})
	open.addPrincipal("anna", access.Grant{Role: access.RoleAdmin})
	open.connectClient().expectReply(queryPrimary, addressOfA)

	f := newFixture(t, Access{User: "app", Password: "secret"})
	client := f.connectClient()
	client.expectReply(queryPrimary, "-NOAUTH")
	client.expectReply("AUTH secret", "-WRONGPASS")
	client.expectReply("AUTH app secret", "+OK")
	client.expectReply(queryPrimary, addressOfA)
	f.connectClient().expectReply("AUTH "+f.addPrincipal("anna", access.Grant{Role: access.RoleAdmin}), "+OK")

	guessed := newFixture(t, Access{Password: "secret"}).connectClient()
	for i := range 20 {
		guessed.expectReply(fmt.Sprint("AUTH guess", i), "-WRONGPASS")
	}
	guessed.expectReply("AUTH secret", "-WRONGPASS too many logins")
}

func TestRepliesThatDifferFromSentinel(t *testing.T) {
	t.Parallel()
	client := newFixture(t, Access{}).connectClient()
	client.expectReply("SENTINEL FAILOVER mycache", "read-only. To move the primary, run `witnessctl switchover")
	client.expectReply("SENTINEL SET mycache quorum 1", "witnessctl apply")
	client.expectReply("SENTINEL sentinels mycache", "ip ::2 port 2")
	client.expectReply("SENTINEL sentinels mycache", "flags s_down,sentinel,disconnected]]")
	client.expectReply(`"a\r\n+OK"`, "-ERR unknown command 'a  +OK'")
	client.expectReply("SUBSCRIBE "+strings.Repeat("x", maxChannelBytes+1), "-ERR")
	client.expectReply("CLIENT TRACKING ON OPTIN", "+OK")
	client.expectReply("CLIENT NO-EVICT ON", "+OK")
	client.expectReply("QUIT", "+OK")
	must.Equal(t, client.readReply(), closedReply)
}

func TestSlowSubscriberDelaysNoOtherClient(t *testing.T) {
	t.Parallel()
	f := newFixture(t, Access{})
	fast := f.connectClient()
	fast.expectReply("SUBSCRIBE +switch-master", "subscribe")

	// A pipe has no buffer, so the first event that is not read blocks the writer.
	near, far := net.Pipe()
	defer near.Close()
	slot := f.server.Limiter.Admit(far.RemoteAddr(), func() {})
	defer slot.Release()
	ended := make(chan struct{})
	go func() { f.server.serveConn(t.Context(), far); close(ended) }()
	must.Get(near.Write([]byte("SUBSCRIBE +switch-master\r\n")))(t)
	must.Get(near.Read(make([]byte, 100)))(t)
	for i := range maxQueuedBatches + 2 {
		f.switchOver("cache", []string{"b", "a"}[i%2])
		must.Contain(t, fast.readReply(), "+switch-master")
	}
	select {
	case <-ended:
	case <-time.After(testTimeout):
		t.Fatal("the slow subscriber is still connected")
	}
}
