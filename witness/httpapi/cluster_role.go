package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
)

// RoleInput is the input of a role check, with which a load balancer finds the members that have a
// role.
type RoleInput struct {
	Cluster string `path:"cluster" maxLength:"63"`
	Role    string `path:"role" enum:"primary,replica,leader,standby-leader,read-write,read-only,synchronous,asynchronous,quorum,read-only-sync,read-only-quorum" doc:"role to check for. The names are those of the health checks in Patroni's REST API. A corosync cluster has only the roles primary and replica"`
	Lag     int64  `query:"lag" minimum:"0" doc:"maximum replication lag of a replica, in bytes of WAL; 0 means no limit"`
	MaxAge  string `query:"max_age" doc:"return status 503 if this witness has had no quorum for longer than this duration, such as 30s. The default is the cluster's max_stale"`

	member string // member is the member to check, or "" for any member.
}

func (in *RoleInput) accessTarget(*witness.State) access.Target {
	return access.Target{Cluster: in.Cluster}
}

type roleAnyInput struct {
	RoleInput
	Member string `query:"member" doc:"member to check; if omitted, the check passes if any member has the role"`
}

type roleMemberInput struct {
	RoleInput
	Member string `path:"member" maxLength:"63"`
}

type roleOutput struct {
	Status int
	Body   adminapi.RoleCheckResponse
}

const roleSummary = "Check a member's role for a load balancer (200 if it has the role and is not fenced, " +
	"otherwise 503)"

// serveAsGet handles a request as if its method were GET. HAProxy sends its checks with OPTIONS.
func (a *API) serveAsGet(w http.ResponseWriter, r *http.Request) {
	get := r.Clone(r.Context())
	get.Method = http.MethodGet
	a.mux.ServeHTTP(w, get)
}

// checkClusterRole is the role check with an optional member in the query.
func (a *API) checkClusterRole(ctx context.Context, in *roleAnyInput) (*roleOutput, error) {
	return a.checkMemberRole(ctx, &roleMemberInput{in.RoleInput, in.Member})
}

// checkMemberRole is the role check with the member in the path.
func (a *API) checkMemberRole(ctx context.Context, in *roleMemberInput) (*roleOutput, error) {
	in.member = in.Member
	return a.checkRole(ctx, &in.RoleInput)
}

// checkRole returns status 200 if the member, or any member, has the role, and 503 otherwise. It
// uses the local state however old that is, unless the request or the cluster limits the age. A
// witness that has lost its quorum must not take a healthy primary out of service.
func (a *API) checkRole(ctx context.Context, in *RoleInput) (*roleOutput, error) {
	if err := a.checkCaughtUpSinceStart(ctx); err != nil {
		return nil, err
	}
	s := a.backend.State()
	c := s.Cluster(in.Cluster)
	if c == nil {
		return nil, errorf(entry.CodeNotFound, "there is no cluster %q", in.Cluster)
	}
	limit := time.Duration(c.Spec.MaxStale)
	if in.MaxAge != "" {
		var err error
		if limit, err = time.ParseDuration(in.MaxAge); err != nil {
			return nil, errorf(entry.CodeInvalid, "max_age: %q must be a duration with a unit, such as 30s", in.MaxAge)
		}
	}
	out := adminapi.RoleCheckResponse{
		Meta:    a.metaOf(s),
		Cluster: c.Name,
		Role:    in.Role,
		Members: []string{},
		Epoch:   c.Epoch,
		Health:  a.viewOf(s).Health(c.Name),
	}
	// Hide the reason, because it names hosts and fence devices and their problems.
	if !a.newReadFilter(ctx, s)(c.Name, "") {
		out.Health = health.Health{
			Status:  out.Health.Status,
			Cluster: c.Name,
			Reason: "you lack the permission to see the reason for this status. " +
				"An authorized user can run `witnessctl cluster explain " + c.Name + "`",
		}
	}
	hasRole := newRoleMatcher(s, c, in, &out.Health)
	for _, m := range viewMembers(s, c) {
		if hasRole(&m) {
			out.Members = append(out.Members, m.Name)
			out.HasRole = out.HasRole || in.member == "" || in.member == m.Name
		}
	}
	out.Text = describeRoleCheck(c, in, &out)
	// IsReplaying can still be set for a moment after the witness has caught up.
	n := a.backend.NodeInfo()
	hasLostQuorum := !n.HasQuorum && !n.IsReplaying
	if limit > 0 && hasLostQuorum && n.ContactAge > limit {
		out.HasRole = false
		out.Text = fmt.Sprintf("this witness has had no quorum for %s, so it cannot confirm the role. Role checks "+
			"fail after %s without a quorum", formatAge(n.ContactAge), limit)
	}
	code := http.StatusOK
	if !out.HasRole {
		code = http.StatusServiceUnavailable
	}
	return &roleOutput{Status: code, Body: out}, nil
}

// catchUpTimeout is shorter than the timeouts with which load balancers usually send role checks.
const catchUpTimeout = 500 * time.Millisecond

// checkCaughtUpSinceStart returns a no-quorum error unless the state has been current since the
// witness started. Until then, the state can name a primary that the witness already knew to be
// replaced. An error differs from a negative result: `witness-agent agent-check` then asks the other
// witnesses, and takes no primary out of service.
func (a *API) checkCaughtUpSinceStart(ctx context.Context) error {
	n := a.backend.NodeInfo()
	if !n.IsReplaying {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	if n.Leader != "" && a.backend.Barrier(ctx) == nil {
		return nil
	}
	return errorf(entry.CodeNoQuorum, "this witness cannot confirm a role, because it has not caught up since it "+
		"started. Use another witness, or start the witnesses that are down")
}

// newRoleMatcher returns a function that reports whether a member has the requested role and is
// within the requested lag. For a Patroni cluster, the result is that of Patroni's REST API, unless
// the witnesses know better. For example, the primary does not match during a failover.
func newRoleMatcher(
	s *witness.State, c *cluster.Cluster, in *RoleInput, h *health.Health,
) func(m *api.MemberView) bool {
	// The lag is measured against the primary's newest position, so a limit errs on the safe side.
	isWithinLag := func(m *api.MemberView) bool {
		if in.Lag == 0 {
			return true
		}
		return m.Lag != nil && (m.Name == c.Primary || c.Lag(c.MemberNamed(m.Name)) <= in.Lag)
	}
	// In a cluster without a single primary, such as a corosync cluster, every serving member has
	// the role primary.
	if !c.Traits().SinglePrimary {
		isUnavailable := h.Status == health.Failover || h.Status == health.Down
		return func(m *api.MemberView) bool {
			if m.Role != in.Role || m.Fenced {
				return false
			}
			switch in.Role {
			case api.RolePrimary:
				return !isUnavailable
			case api.RoleReplica:
				return m.Ready && isWithinLag(m)
			}
			return false
		}
	}
	primary := s.CurrentPrimary(c)
	passesHealthCheck := s.HealthCheckFilter(c, in.Role)
	return func(m *api.MemberView) bool {
		if m.Name == primary {
			return h.Status != health.Failover && passesHealthCheck(m.Name)
		}
		return passesHealthCheck(m.Name) && isWithinLag(m)
	}
}

// describeRoleCheck returns the sentence that explains the result of a role check.
func describeRoleCheck(c *cluster.Cluster, in *RoleInput, out *adminapi.RoleCheckResponse) string {
	switch {
	case out.HasRole && in.member != "":
		return fmt.Sprintf("%s has the role %s in cluster %s", in.member, in.Role, c.Name)
	case out.HasRole:
		return fmt.Sprintf("cluster %s has a member with the role %s", c.Name, in.Role)
	case in.Role == api.RolePrimary && len(out.Members) == 0:
		return fmt.Sprintf("%s: %s", out.Health.Status, out.Health.Reason)
	case in.member != "":
		return fmt.Sprintf("%s is unavailable or does not have the role %s in cluster %s", in.member, in.Role, c.Name)
	}
	return fmt.Sprintf("cluster %s has no available member with the role %s", c.Name, in.Role)
}
