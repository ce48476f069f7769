#!/usr/bin/env bash
# With hashicorp/raft v1.7.3 and v1.8.0 and its TCP transport, two nodes can apply different entries
# at the same index. See also hashicorp/raft issue 695.
#
# The transport handles heartbeats outside Raft's main loop. The first heartbeat of a new leader gives
# the old leader the new term, but the old leader's loop keeps running until its next event. If that
# event is a write, the old leader appends the write in the new term. The new leader's entry at that
# index has the same term, so the log consistency check does not notice the difference.
#
# The script cuts off a leader, restores the connections to it, and then writes to it. The output is:
#
#   v1.7.3: the old leader applied [rejected accepted], and the new leader applied [accepted]
#   v1.8.0: the old leader applied [rejected accepted], and the new leader applied [accepted]
#
# The script needs Go.
set -euo pipefail
t=$(mktemp -d)
trap 'rm -rf "$t"' EXIT
cd "$t"
cat >main.go <<'GO'
package main

import (
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// node is a Raft node with its network and its state machine.
type node struct {
	net.Listener
	raft.FSM
	raft                    *raft.Raft
	cannotCall, cannotServe atomic.Bool
	applied                 []string
}

var nodes []*node

func (n *node) Apply(entry *raft.Log) any {
	n.applied = append(n.applied, string(entry.Data))
	return nil
}

func (n *node) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	conn, err := net.DialTimeout("tcp", string(addr), timeout)
	for _, to := range nodes {
		if err == nil && to.Addr().String() == string(addr) {
			return link{conn, n, to}, nil
		}
	}
	return nil, err
}

type link struct {
	net.Conn
	from, to *node
}

func (l link) Write(p []byte) (int, error) {
	if l.from.cannotCall.Load() || l.to.cannotServe.Load() {
		return 0, errors.New("the link is down")
	}
	return l.Conn.Write(p)
}

func waitFor(what string, condition func() bool) {
	for began := time.Now(); !condition(); time.Sleep(time.Millisecond) {
		if time.Since(began) > time.Minute {
			log.Fatal("timed out waiting for ", what)
		}
	}
}

func main() {
	var servers []raft.Server
	for i := range 3 {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		check(err)
		nodes = append(nodes, &node{Listener: listener})
		servers = append(servers, raft.Server{
			ID: raft.ServerID(fmt.Sprint(i)), Address: raft.ServerAddress(listener.Addr().String()),
		})
	}
	old := nodes[0]
	for i, n := range nodes {
		// The old leader has long timeouts, which makes the order of the events repeatable.
		timeout := 200 * time.Millisecond
		if n == old {
			timeout = 20 * time.Second
		}
		config, store := raft.DefaultConfig(), raft.NewInmemStore()
		config.LocalID, config.LogOutput = servers[i].ID, io.Discard
		config.HeartbeatTimeout, config.ElectionTimeout, config.LeaderLeaseTimeout = timeout, timeout, timeout
		transport := raft.NewNetworkTransport(n, 3, time.Second, io.Discard)
		var err error
		n.raft, err = raft.NewRaft(config, n, store, store, raft.NewInmemSnapshotStore(), transport)
		check(err)
		check(n.raft.BootstrapCluster(raft.Configuration{Servers: servers}).Error())
	}
	waitFor("the first leader", func() bool {
		for _, n := range nodes[1:] {
			n.raft.LeadershipTransferToServer(servers[0].ID, servers[0].Address).Error()
		}
		return old.raft.Barrier(0).Error() == nil
	})
	time.Sleep(time.Second)

	old.cannotCall.Store(true)
	old.cannotServe.Store(true)
	var successor *node
	waitFor("the new leader", func() bool {
		for _, n := range nodes[1:] {
			if n.raft.State() == raft.Leader {
				successor = n
			}
		}
		return successor != nil
	})
	time.Sleep(3 * time.Second) // Replication now retries less often than heartbeats do.
	old.cannotServe.Store(false)
	waitFor("the first heartbeat", func() bool { return old.raft.State() == raft.Follower })
	if old.raft.Apply([]byte("rejected"), 0).Error() == nil {
		log.Fatal("the old leader acknowledged a write")
	}

	accepted := successor.raft.Apply([]byte("accepted"), 0)
	check(accepted.Error())
	waitFor("the replication", func() bool { return old.raft.AppliedIndex() >= accepted.Index() })
	time.Sleep(time.Second)
	check(old.raft.Shutdown().Error())
	fmt.Printf("the old leader applied %v, and the new leader applied %v", old.applied, successor.applied)
}
GO
go mod init finding 2>/dev/null
for version in v1.7.3 v1.8.0; do
	go get github.com/hashicorp/raft@$version 2>/dev/null
	result=$(go run .)
	echo "$version: $result"
	[ "$result" = "the old leader applied [rejected accepted], and the new leader applied [accepted]" ] ||
		{ echo "this has changed" >&2 && exit 1; }
done
