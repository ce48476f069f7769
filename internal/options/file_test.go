package options_test

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/quorate/quorate/internal/options"
	"github.com/quorate/quorate/test/must"
)

func TestCAFileMustBeASmallRegularFile(t *testing.T) {
	dir := t.TempDir()
	small, large, pipe := filepath.Join(dir, "small"), filepath.Join(dir, "large"), filepath.Join(dir, "pipe")
	must.NoError(t, os.WriteFile(small, []byte("text"), 0o600))
	must.NoError(t, os.WriteFile(large, make([]byte, options.MaxFileSize+1), 0o600))
	must.NoError(t, syscall.Mkfifo(pipe, 0o600))
	must.Equal(t, string(must.Get(options.ReadFile(small))(t)), "text")
	for path, want := range map[string]string{
		small:      "no certificate",
		large:      "larger than the limit",
		pipe:       "not a regular file",
		dir:        "not a regular file",
		os.DevNull: "not a regular file",
	} {
		var errs options.Errors
		options.TLSOptions{CAFile: path}.TLSConfig(&errs, nil)
		must.Contain(t, errs.Err().Error(), want)
	}
}
