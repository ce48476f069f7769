package httpapi

import (
	"context"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
)

// Backups creates backups of the witness cluster.
type Backups interface {
	// Create returns a backup of the current state, encrypted for the configured recipients.
	Create() ([]byte, error)
	// Status describes the backups that this witness stores locally.
	Status() api.BackupStatus
}

func (a *API) backupStatus(context.Context, *witness.State, *ReadInput) (api.BackupBody, error) {
	return api.BackupBody{BackupStatus: a.opts.Backups.Status()}, nil
}

// makeBackup returns an encrypted backup that includes all committed entries. It fails if no
// encryption key is configured.
func (a *API) makeBackup(ctx context.Context, _ *struct{}) (*file, error) {
	s, err := a.readState(ctx, true)
	if err != nil {
		return nil, err
	}
	if len(s.Config.Backup.Recipients) == 0 {
		return nil, errorf(entry.CodeConflict, "no backup encryption key is configured. "+
			"Create one with `witnessctl backup key create`, and add its public key to `backup.recipients`")
	}
	archive, err := a.opts.Backups.Create()
	if err != nil {
		return nil, errorf(entry.CodeInternal, "cannot create the backup: %v", err)
	}
	return &file{"application/x-tar", archive}, nil
}
