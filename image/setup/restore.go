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

// codeHeader carries the setup code of an upload, so that the body of an unauthenticated request is
// never read.
const codeHeader = "Quorate-Code"

// handleUpload stores one file for a restore in RestoreDir. The browser uploads the backup first,
// so that upload removes the files of any earlier attempt.
func (p *Server) handleUpload(w http.ResponseWriter, r *http.Request) {
	if !p.authenticate(w, r, r.Header.Get(codeHeader)) {
		return
	}
	name := r.PathValue("file")
	limit, known := settings.RestoreLimits[name]
	if !known {
		writeError(w, errors.New("cannot use the uploaded file for a restore, because the file name is not "+
			"recognized"))
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	raw, err := io.ReadAll(http.MaxBytesReader(w, r.Body, limit))
	if errors.As(err, new(*http.MaxBytesError)) {
		err = fmt.Errorf("the file is larger than the limit of %d bytes. Check that you selected the correct file",
			limit)
	}
	if err == nil && name == settings.BackupFile {
		err = os.RemoveAll(p.RestoreDir)
	}
	if err == nil {
		mkdirErr := os.MkdirAll(p.RestoreDir, 0o700)
		writeErr := atomicfile.Write(filepath.Join(p.RestoreDir, name), raw, 0o600)
		err = errors.Join(mkdirErr, writeErr)
	}
	if err != nil {
		writeError(w, settings.ValidationErrors{{Setting: name, Text: err.Error()}})
		return
	}
	writeResponse(w, http.StatusOK, setupResponse{})
}

// prepareRestoreDir checks that the backup and its key are present if the request is for a restore,
// and removes RestoreDir otherwise. The machine decides from that directory whether to restore.
func (p *Server) prepareRestoreDir(request *setupRequest) error {
	if !request.Restore {
		return os.RemoveAll(p.RestoreDir)
	}
	// A restore writes its witness to the directory that a bootstrap has prepared, so a later
	// bootstrap must be prepared again.
	p.bootstrapSettings = nil
	for _, name := range []string{settings.BackupFile, settings.BackupKeyFile} {
		if _, err := os.Stat(filepath.Join(p.RestoreDir, name)); err != nil {
			return settings.ValidationErrors{{Setting: name, Text: "upload this file to start a restore"}}
		}
	}
	return nil
}
