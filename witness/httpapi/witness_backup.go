package httpapi

import (
	"context"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
)

// Backups makes backups of the witness cluster.
type Backups interface {
	// Create returns a backup of now, encrypted to the declared recipients.
	Create() ([]byte, error)
	// Status tells of the copies that this witness keeps itself.
	Status() api.BackupStatus
}

func (a *API) backupStatus(context.Context, *witness.State, *ReadInput) (api.BackupBody, error) {
	return api.BackupBody{BackupStatus: a.opts.Backups.Status()}, nil
}

func (a *API) makeBackup(ctx context.Context, _ *struct{}) (*file, error) {
	s, err := a.read(ctx, true)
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
