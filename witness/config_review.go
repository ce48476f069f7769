package witness

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/quorate/quorate/witness/change"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// This file applies change review to the configuration. See package change.
//
// Invariant: the policy, the freezes and the tiers that judge a change are those of the current
// configuration. A change therefore cannot exempt itself, for example by turning the review off.

// configUpload is a new configuration in the form in which it arrived. A pending change stores it as
// its content.
type configUpload struct {
	Config Config `json:"config"`
	// Edits build the long lists of Config from those of the current configuration. Without edits,
	// Config is complete.
	Edits           []ConfigEdit `json:"edits,omitempty"`
	ConfirmedLosses []string     `json:"confirmed,omitempty"`
}

// ReviewRequirements returns what the current policy demands of a change to the configuration next.
// It returns nil if change review is off, or if the change does not affect protection.
// inactiveFreezes has the same meaning as in [change.Request].
func (s *State) ReviewRequirements(next *Config, inactiveFreezes []string) *change.Requirements {
	if !s.Config.ChangeReview.IsEnabled() {
		return nil
	}
	scope := findChangeScope(s.Config, next)
	if !scope.affectsProtection {
		return nil
	}
	return s.requirementsFor(scope, inactiveFreezes)
}

// requirementsFor returns the current policy with the freezes that block a change of this scope.
func (s *State) requirementsFor(scope changeScope, inactiveFreezes []string) *change.Requirements {
	needs := &change.Requirements{Policy: s.Config.ChangeReview}
	for _, freeze := range s.Config.Freezes {
		isInScope := len(freeze.Clusters) == 0 || slices.ContainsFunc(freeze.Clusters, scope.includes)
		if needs.Policy.RespectsFreezes() && isInScope && !slices.Contains(inactiveFreezes, freeze.Name) {
			needs.Freezes = append(needs.Freezes, freeze.Name)
		}
	}
	return needs
}

// passesReview reports whether the valid configuration next may take effect now. Otherwise it has
// either set tx.Err, or stored the upload as a pending change.
func (tx *applier) passesReview(next *Config, request change.Request, upload configUpload) bool {
	// Without access control, any caller could approve under any name.
	if next.ChangeReview.RequiresApproval() && !tx.State.HasPrincipals() {
		tx.Err = entry.Refuse(change.RuleIdentity, message.New("review.needs-access-control"))
		return false
	}
	needs := tx.State.ReviewRequirements(next, request.InactiveFreezes)
	if needs == nil {
		return true
	}
	return tx.changeTx().Submit(change.Submission{
		Request:      request,
		Requirements: *needs,
		EncodeContent: func() (json.RawMessage, []uint64) {
			content, err := json.Marshal(upload)
			if err != nil {
				panic(fmt.Sprintf("witness: cannot encode a configuration from the Raft log: %v", err))
			}
			return content, next.dataKeyVersions()
		},
	})
}

// dataKeyVersions returns the sorted versions of the data keys that encrypt the secrets.
func (c *Config) dataKeyVersions() (versions []uint64) {
	for _, settings := range c.Settings() {
		for _, value := range settings {
			if version := entry.SealedVersion(value); version != 0 && !slices.Contains(versions, version) {
				versions = append(versions, version)
			}
		}
	}
	slices.Sort(versions)
	return versions
}

// PendingConfig returns the configuration that the approval of a pending change would put into
// effect. The result contains secrets. See [Config.Redacted].
func (s *State) PendingConfig(c *change.Change) (*Config, *entry.Error) {
	cmd, err := s.pendingCommand(c)
	return &cmd.Config, err
}

// pendingCommand rebuilds the command of a pending change, with its complete configuration.
func (s *State) pendingCommand(c *change.Change) (Configure, *entry.Error) {
	var upload configUpload
	fits := json.Unmarshal(c.Content, &upload) == nil && c.BaseVersion == s.ConfigVersion
	if fits && len(upload.Edits) > 0 {
		upload.Config, fits = upload.Config.applyEdits(s.Config, upload.Edits)
	}
	if !fits {
		return Configure{}, entry.Errorf(entry.CodeInternal,
			"change %d cannot be applied, because its stored content is damaged. "+
				"Reject the change, and run `witnessctl apply` again", c.ID)
	}
	return Configure{Config: upload.Config, By: c.By, ConfirmedLosses: upload.ConfirmedLosses}, nil
}

// applyApproveChange puts a pending change into effect. All checks of a configuration run again,
// because the clusters may have changed while the change waited. A refused change stays pending.
func (tx *applier) applyApproveChange(approval change.Approve) {
	changes := tx.changeTx()
	c, err := changes.Find(approval.Verdict, change.StatusPending)
	if tx.Err = err; err != nil {
		return
	}
	cmd, err := tx.State.pendingCommand(c)
	if tx.Err = err; err != nil {
		return
	}
	cfg := cmd.Config.Indexed()
	scope := findChangeScope(tx.State.Config, cfg)
	needs := tx.State.requirementsFor(scope, approval.InactiveFreezes)
	tx.Err = changes.CheckApproval(c, approval.Verdict, needs, tx.State.Config.clustersWithApproveRoles(scope))
	if tx.Err != nil {
		return
	}
	if tx.Err = tx.checkConfig(cfg, cmd.ConfirmedLosses); tx.Err != nil {
		return
	}
	changes.RecordApproval(c)
	// The remaining events of this entry record the author of the change, with its reason and ticket.
	tx.Entry.Cmd = cmd
	tx.Attribution = new(c.Author)
	tx.activateConfig(cfg, cmd.By)
}

// clustersWithApproveRoles returns the clusters in a scope whose tier limits who may approve.
func (c *Config) clustersWithApproveRoles(scope changeScope) (names []string) {
	for i := range c.Clusters {
		spec := &c.Clusters[i]
		if tier := c.Tier(spec.Tier); tier != nil && len(tier.ApproveRoles) > 0 && scope.includes(spec.Name) {
			names = append(names, spec.Name)
		}
	}
	return names
}

// RequiresChangeApproval implements [entry.Hooks]. An unreviewed emergency change counts too. Its
// author could otherwise turn approvals off in that change, and then issue the reviewer's credential.
func (tx *applier) RequiresChangeApproval() bool {
	hasUnreviewed := len(tx.State.Changes.WithStatus(change.StatusUnreviewed)) > 0
	return hasUnreviewed || tx.State.Config.ChangeReview.RequiresApproval()
}

// IssuedAccounts implements [entry.Hooks].
func (tx *applier) IssuedAccounts() entry.Accounts {
	return tx.State.IssuedAccounts(tx.Attribution, tx.RequiresChangeApproval())
}
