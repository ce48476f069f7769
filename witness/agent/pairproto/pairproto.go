// Package pairproto defines the messages between `witnessctl cluster adopt` and `witness-agent
// adopt`, which together take over a running MariaDB or Redis pair.
package pairproto

import (
	"fmt"
	"slices"
)

// Engine is the kind of database that a pair runs.
type Engine string

// These are the supported engines. Redis includes Valkey.
const (
	MariaDB Engine = "mariadb"
	Redis   Engine = "redis"
)

// Step is one part of the adoption of a pair. witnessctl runs `witness-agent adopt STEP` on a
// database host, writes a [Request] to its standard input, and reads a [Response].
type Step string

// These are the steps, in the order in which they run. The last two run only in a rollback.
const (
	// StepDiscover finds the server and its role. It changes nothing.
	StepDiscover Step = "discover"
	// StepPlan lists the problems and the necessary changes. It changes nothing.
	StepPlan Step = "plan"
	// StepPrepare saves the present state for a rollback, and makes the planned changes.
	StepPrepare Step = "prepare"
	// StepVerify checks that the agent would accept the server and can reach the witnesses and the
	// peer.
	StepVerify Step = "verify"
	// StepLeaveSentinels removes the pair from every Sentinel.
	StepLeaveSentinels Step = "leave-sentinels"
	// StepStartAgent enables and starts witness-agent.
	StepStartAgent Step = "start-agent"
	// StepFinish deletes the saved state.
	StepFinish Step = "finish"

	// StepStopAgent stops an agent that the adoption has started. A rollback runs it on the replica
	// first.
	StepStopAgent Step = "stop-agent"
	// StepRestore stops that agent too, and restores the saved state.
	StepRestore Step = "restore"
)

// Request is the input of a step.
type Request struct {
	Engine  Engine `json:"engine"`
	Cluster string `json:"cluster,omitempty"`
	Unit    string `json:"unit,omitempty"` // The server's systemd unit. It is detected if it is empty.

	// Login and SentinelLogin are empty unless an operator has given them.
	Login         Login `json:"login,omitzero"`
	SentinelLogin Login `json:"sentinel_login,omitzero"`

	// ReplicaClients lists the addresses and networks that may connect to a MariaDB replica.
	ReplicaClients []string `json:"replica_clients,omitempty"`

	// The remaining fields are set after [StepDiscover].
	Self            Server `json:"self,omitzero"`
	Peer            Server `json:"peer,omitzero"`
	Synchronous     bool   `json:"synchronous,omitempty"`
	RequireWatchdog bool   `json:"require_watchdog,omitempty"`

	// ReplicationPassword is the password of the MariaDB account that the adoption creates.
	ReplicationPassword string     `json:"replication_password,omitempty"`
	Witnesses           []string   `json:"witnesses,omitempty"` // Witnesses lists the URLs of the witnesses.
	CA                  string     `json:"authority,omitempty"` // CA is the CA certificate, in PEM.
	Credential          Credential `json:"credential,omitzero"`
}

// Login is an account of a database server or of a Sentinel.
type Login struct {
	User     string `json:"user,omitempty"`
	Password string `json:"password,omitempty"`
}

// Response is the output of a step.
type Response struct {
	Findings
	// Server is set by [StepDiscover] if the server is supported.
	Server *Server `json:"server,omitempty"`
	// Unfinished is set by [StepDiscover] if an adoption of the cluster was interrupted on the
	// host.
	Unfinished *Unfinished `json:"unfinished,omitempty"`
	// Address is set by [StepPlan]. It is the address from which the host reaches its peer.
	Address string `json:"address,omitempty"`
	// SentinelNames is set by [StepPlan] on the primary. It has the sorted master names under which
	// Sentinels monitor the pair.
	SentinelNames []string `json:"sentinel_names,omitempty"`
	Error         string   `json:"error,omitempty"`
}

// Unfinished describes how far an interrupted adoption got on one host.
type Unfinished struct {
	Member       string `json:"member"`
	WasPrimary   bool   `json:"was_primary"`
	AgentStarted bool   `json:"agent_started"`
}

// Findings is the result of checking a host. Each text consists of full sentences.
type Findings struct {
	Problems []string `json:"problems,omitempty"` // An operator must fix these before the adoption.
	Changes  []string `json:"changes,omitempty"`  // The adoption makes these.
	Warnings []string `json:"warnings,omitempty"`
}

// Problemf adds a problem.
func (f *Findings) Problemf(format string, args ...any) {
	f.Problems = append(f.Problems, fmt.Sprintf(format, args...))
}

// Warnf adds a warning.
func (f *Findings) Warnf(format string, args ...any) {
	f.Warnings = append(f.Warnings, fmt.Sprintf(format, args...))
}

// Add appends other findings, without repeating any.
func (f *Findings) Add(other Findings) {
	add := func(list *[]string, texts []string) {
		for _, text := range texts {
			if !slices.Contains(*list, text) {
				*list = append(*list, text)
			}
		}
	}
	add(&f.Problems, other.Problems)
	add(&f.Changes, other.Changes)
	add(&f.Warnings, other.Warnings)
}

// Server describes one database server of a pair. It contains passwords and must not be printed.
type Server struct {
	Name    string `json:"name"`    // Name is the name of both the host and the member.
	Version string `json:"version"` // Version is a text such as "MariaDB 10.11.14".
	Port    uint16 `json:"port"`
	// Address is the address at which the peer and the clients reach the server.
	Address string `json:"address,omitempty"`
	// Interfaces has all IP addresses of the host.
	Interfaces []string `json:"interfaces"`

	// ID is MariaDB's server_id, or the replication ID of Redis.
	ID string `json:"id"`
	// Source is nil for a primary.
	Source *Upstream `json:"source,omitempty"`
	// Synchronous reports whether a primary is set up to wait for a replica.
	Synchronous bool `json:"synchronous,omitempty"`
	// Settings has the values that the peer's host needs to plan its own changes.
	Settings map[string]string `json:"settings,omitempty"`
}

// IsPrimary reports whether the server has no replication source.
func (s *Server) IsPrimary() bool { return s.Source == nil }

// Upstream is the server from which a replica replicates.
type Upstream struct {
	Host      string   `json:"host"`      // Host is the name or address in the replica's configuration.
	Addresses []string `json:"addresses"` // Addresses lists the IP addresses that Host resolves to.
	Port      uint16   `json:"port"`
	// ID is the [Server.ID] of the source. It is empty while the replica is not connected.
	ID string `json:"id,omitempty"`
}

// AddressOf returns an address of the source that belongs to a server's host, or "" if there is
// none.
func (u *Upstream) AddressOf(server *Server) string {
	for _, address := range u.Addresses {
		if slices.Contains(server.Interfaces, address) {
			return address
		}
	}
	return ""
}

// FindPrimary returns the index of the primary. It fails unless the hosts have different names,
// exactly one server is a primary, and the other server replicates directly from it.
func FindPrimary(servers [2]*Server) (int, error) {
	a, b := servers[0], servers[1]
	switch {
	case a.Name == b.Name:
		return 0, fmt.Errorf("both hosts are named %s. Specify two hosts with different host names", a.Name)
	case a.IsPrimary() && b.IsPrimary():
		return 0, fmt.Errorf("neither %s nor %s is a replica. Set up replication first", a.Name, b.Name)
	case !a.IsPrimary() && !b.IsPrimary():
		return 0, fmt.Errorf("both servers are replicas. %s replicates from %s, and %s from %s. Circular and chained "+
			"replication are not supported. Remove the replication source from the server that should be the primary",
			a.Name, a.Source.Host, b.Name, b.Source.Host)
	}
	index := slices.IndexFunc(servers[:], (*Server).IsPrimary)
	primary, replica := servers[index], servers[1-index]
	source := replica.Source
	if source.AddressOf(primary) == "" || source.Port != primary.Port {
		return 0, fmt.Errorf("the replica does not connect directly to the primary. "+
			"%s replicates from %s port %d, but the primary is %s port %d. "+
			"Point the replica at the primary itself, without a proxy or NAT",
			replica.Name, source.Host, source.Port, primary.Name, primary.Port)
	}
	if source.ID != "" && source.ID != primary.ID {
		return 0, fmt.Errorf("the two servers are not a replication pair. The replication source of %s has the ID "+
			"%s, but %s has the ID %s (MariaDB's server_id or Redis's replication ID). Check that you specified the "+
			"right hosts",
			replica.Name, source.ID, primary.Name, primary.ID)
	}
	return index, nil
}

// Credential is a client certificate and its private key, in PEM.
type Credential struct{ Certificate, Key string }
