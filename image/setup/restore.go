package setup

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"

	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/internal/atomicfile"
)

// codeHeader has the code of an upload, so that nothing is read of a stranger's.
const codeHeader = "Quorate-Code"

// upload takes one file of a restore. The backup comes first, and ends what an earlier attempt has left.
func (p *Server) upload(w http.ResponseWriter, r *http.Request) {
	if !p.admits(w, r, r.Header.Get(codeHeader)) {
		return
	}
	name := r.PathValue("file")
	limit, known := settings.RestoreLimits[name]
	if !known {
		refuse(w, errors.New("the uploaded file is not one of the files that a restore uses"))
		return
	}
	p.turn.Lock()
	defer p.turn.Unlock()
	raw, err := io.ReadAll(http.MaxBytesReader(w, r.Body, limit))
	if errors.As(err, new(*http.MaxBytesError)) {
		err = fmt.Errorf("the file is larger than the limit of %d bytes. Check that you selected the correct file", limit)
	}
	if err == nil && name == settings.BackupFile {
		err = os.RemoveAll(p.RestoreDir)
	}
	if err == nil {
		err = errors.Join(os.MkdirAll(p.RestoreDir, 0o700), atomicfile.Write(filepath.Join(p.RestoreDir, name), raw, 0o600))
	}
	if err != nil {
		refuse(w, settings.ValidationErrors{{Setting: name, Text: err.Error()}})
		return
	}
	reply(w, http.StatusOK, answer{})
}

// stage leaves the machine a backup with its key if the order is to restore, and none if it is not:
// by that it knows what to do.
func (p *Server) stage(o *order) error {
	if !o.Restore {
		return os.RemoveAll(p.RestoreDir)
	}
	p.founded = nil // the restored witness takes its folder
	for _, name := range []string{settings.BackupFile, settings.BackupKeyFile} {
		if _, err := os.Stat(filepath.Join(p.RestoreDir, name)); err != nil {
			return settings.ValidationErrors{{Setting: name, Text: "this file is required for a restore"}}
		}
	}
	return nil
}
