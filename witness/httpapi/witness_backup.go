package httpapi

import (
	"context"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
)

// Backups makes backups of the witness cluster.
type Backups interface {
	// Make returns a backup of now, encrypted to the declared recipients.
	Make() ([]byte, error)
	// Status tells of the copies that this witness keeps itself.
	Status() BackupStatus
}

// BackupStatus is what a witness knows of its own backups.
type BackupStatus struct {
	Recipients int       `json:"recipients" doc:"keys that open the backups; 0 = none are made"`
	Dir        string    `json:"dir,omitempty" doc:"on the disk of this witness"`
	Copies     int       `json:"copies"`
	Last       time.Time `json:"last,omitzero" doc:"when the newest copy was last known to hold everything"`
	LastAge    float64   `json:"last_age,omitempty" doc:"seconds since then"`
	Late       bool      `json:"late" doc:"it is older than the configuration allows"`
	Fault      string    `json:"fault,omitempty" doc:"why the last attempt failed"`
}

// BackupBody is the answer of GET /v1/backup.
type BackupBody struct {
	api.Meta
	BackupStatus
}

func (a *API) backupStatus(context.Context, *witness.State, *ReadInput) (BackupBody, error) {
	return BackupBody{BackupStatus: a.opts.Backups.Status()}, nil
}

func (a *API) makeBackup(ctx context.Context, _ *struct{}) (*file, error) {
	s, err := a.read(ctx, true)
	if err != nil {
		return nil, err
	}
	if len(s.Config.Backup.Recipients) == 0 {
		return nil, errorf(entry.CodeConflict, "nobody could open a backup: make a key with `witnessctl backup key new`, and declare its public half as backup.recipients")
	}
	archive, err := a.opts.Backups.Make()
	if err != nil {
		return nil, errorf(entry.CodeInternal, "no backup was made: %v", err)
	}
	return &file{"application/x-tar", archive}, nil
}
