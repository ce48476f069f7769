package httpapi

import (
	"strconv"

	"quorate/witness"
)

// operation says what somebody needs for an operation of the API. Without a
// permission it is open to everybody.
type operation struct {
	may witness.Permission
	// on finds what the input is about; nil = everything there is.
	on func(s *witness.State, in any) witness.Target
	// probe marks the checks of load balancers, which know no secrets: they are
	// open unless the node's configuration says otherwise.
	probe bool
	// free is what has no budget, like a probe: a refusal would cost as much as the answer, and shut out whom it is for.
	free bool
}

// urgent are the orders that end an outage, and what the fence agent reads for them. Each has a budget of its own.
var urgent = []string{"fence", "confirm-off", "approve", "deny", "switchover", "get-request", "get-fence", "follow-fence", "list-fences", "get-cluster"}

// operations is the one table of what every operation needs. One that is missing
// here is refused to everybody; docs/calls.md has what comes of it.
var operations = map[string]operation{
	"status":         {may: witness.MayRead, on: part},
	"list-members":   {may: witness.MayRead, on: part},
	"drift":          {may: witness.MayRead},
	"hardware":       {may: witness.MayRead},
	"put-update":     {may: witness.MayWitnesses},
	"install-update": {may: witness.MayWitnesses},
	"add-member": {may: witness.MayWitnesses, on: about(func(_ *witness.State, in *answer[NewMember]) witness.Target {
		return witness.Target{Witness: in.Body.Name}
	})},
	"remove-member":   {may: witness.MayWitnesses, on: about(func(_ *witness.State, in *removeInput) witness.Target { return witness.Target{Witness: in.Name} })},
	"backup-status":   {may: witness.MayRead},
	"make-backup":     {may: witness.MayConfigure},
	"replace-member":  {may: witness.MayWitnesses},
	"set-vote":        {may: witness.MayWitnesses},
	"update-member":   {may: witness.MayWitnesses},
	"check-members":   {may: witness.MayRead},
	"move-leader":     {may: witness.MayWitnesses},
	"list-clusters":   {may: witness.MayRead, on: part},
	"get-cluster":     {may: witness.MayRead, on: about(ofCluster)},
	"explain-cluster": {may: witness.MayRead, on: about(ofCluster)},
	"cluster-history": {may: witness.MayRead, on: about(ofCluster)},
	"switchover":      {may: witness.MaySwitch, on: about(func(_ *witness.State, in *switchoverInput) witness.Target { return witness.Target{Cluster: in.Cluster} })},
	"prepare-cluster": {may: witness.MaySwitch, on: about(func(_ *witness.State, in *prepareInput) witness.Target { return witness.Target{Cluster: in.Cluster} })},
	"cluster-role":    {probe: true, on: about(func(_ *witness.State, in *RoleInput) witness.Target { return witness.Target{Cluster: in.Cluster} })},
	"member-role":     {probe: true, on: about(func(_ *witness.State, in *roleMemberInput) witness.Target { return witness.Target{Cluster: in.Cluster} })},
	"list-fences":     {may: witness.MayRead, on: part},
	"get-fence":       {may: witness.MayRead, on: about(func(s *witness.State, in *fenceInput) witness.Target { return ofOrder(s, in.ID) })},
	"follow-fence":    {may: witness.MayRead, on: about(func(s *witness.State, in *followInput) witness.Target { return ofOrder(s, in.ID) })},
	"fence-history":   {may: witness.MayRead, on: part},
	"fence-test":      {may: witness.MayTest, on: about(func(_ *witness.State, in *testInput) witness.Target { return witness.Target{Host: in.Host} })},
	"fence": {may: witness.MayFence, on: about(func(_ *witness.State, in *answer[FenceOrder]) witness.Target {
		return witness.Target{Host: in.Body.Host, Requester: in.Body.Requester}
	})},
	"confirm-off": {may: witness.MayConfirm, on: about(func(_ *witness.State, in *confirmInput) witness.Target { return witness.Target{Host: in.Host} })},
	"get-request": {may: witness.MayRead, on: about(func(s *witness.State, in *requestInput) witness.Target {
		return ofOrder(s, strconv.FormatUint(in.ID, 10))
	})},
	"approve":         {may: witness.MayApprove, on: about(ofApproval)},
	"deny":            {may: witness.MayApprove, on: about(ofApproval)},
	"get-config":      {may: witness.MayRead},
	"put-config":      {may: witness.MayConfigure},
	"patch-config":    {may: witness.MayConfigure},
	"delete-config":   {may: witness.MayConfigure},
	"validate-config": {may: witness.MayRead},
	"get-secrets":     {may: witness.MayRead},
	"rotate-secrets":  {may: witness.MayConfigure},
	"list-events":     {may: witness.MayRead, on: part},
	"follow-events":   {may: witness.MayRead, on: part},
	"audit":           {may: witness.MayRead, on: part},
	"audit-keys":      {may: witness.MayRead, on: part},
	"audit-export":    {may: witness.MayRead},
	"epoch-token":     {may: witness.MayUseKeys, on: about(func(_ *witness.State, in *epochInput) witness.Target { return witness.Target{Cluster: in.Cluster} })},
	"list-zones":      {may: witness.MayRead, on: part},
	"show-zone":       {may: witness.MayRead},
	"trace-name":      {may: witness.MayRead},
	"list-zone-keys":  {may: witness.MayRead, on: part},
	"order-zone-key":  {may: witness.MayConfigure},
	"propagation":     {may: witness.MayRead},
	"list-foreign":    {may: witness.MayRead, on: part},
	"list-pools":      {may: witness.MayRead},
	"order-pool":      {may: witness.MaySwitch},
	"qnetd":           {may: witness.MayRead, on: part},

	"get-appliance":     {may: witness.MayRead},
	"set-appliance":     {may: witness.MayWitnesses},
	"confirm-appliance": {may: witness.MayWitnesses},

	"invite":            {may: witness.MayGiveAccess}, // who becomes a witness can do everything
	"join":              {},                           // the invitation is what opens it
	"issue-certificate": {may: witness.MayGiveAccess},
	"list-certificates": {may: witness.MayRead},

	"list-access":    {may: witness.MayRead},
	"whoami":         {may: witness.MayRead, on: part},
	"set-principal":  {may: witness.MayGiveAccess},
	"drop-principal": {may: witness.MayGiveAccess},
	"new-token":      {may: witness.MayGiveAccess},
	"revoke-token":   {may: witness.MayGiveAccess},
	"new-glass":      {may: witness.MayGiveAccess},
	"break-glass":    {free: true}, // the code is what opens it
	"review-access":  {may: witness.MayGiveAccess},
	"close-cluster":  {may: witness.MayGiveAccess},

	// These are not in the OpenAPI document.
	"openapi": {may: witness.MayRead, on: part}, // the framework answers whoever is known
	"healthz": {free: true},
	"readyz":  {free: true},
	"metrics": {may: witness.MayRead},
}

// about lets a function look at the input of its operation.
func about[I any](f func(*witness.State, *I) witness.Target) func(*witness.State, any) witness.Target {
	return func(s *witness.State, in any) witness.Target { return f(s, in.(*I)) }
}

// part is for answers that leave out what their reader may not see.
func part(*witness.State, any) witness.Target { return witness.Target{Part: true} }

func ofCluster(_ *witness.State, in *clusterInput) witness.Target {
	return witness.Target{Cluster: in.Cluster}
}

func ofApproval(s *witness.State, in *approvalInput) witness.Target {
	return ofOrder(s, strconv.FormatUint(in.ID, 10))
}

// ofOrder returns what a request or an action is about: everything if there is
// none, which only somebody who may see everything is told.
func ofOrder(s *witness.State, id string) witness.Target {
	r, act := find(s, id)
	switch {
	case r != nil && r.Host != "":
		return witness.Target{Order: id, Host: r.Host}
	case r != nil:
		return witness.Target{Order: id, Cluster: r.Cluster}
	case act != nil && act.Host != "":
		return witness.Target{Order: id, Host: act.Host}
	case act != nil:
		return witness.Target{Order: id, Cluster: act.Cluster}
	}
	return witness.Target{Order: id}
}
