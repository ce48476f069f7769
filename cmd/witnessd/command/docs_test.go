package command

import (
	"testing"

	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/test/docs"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/daemon"
)

func TestDocumentedCommandsExist(t *testing.T) { docs.CheckCommands(t, New("dev")) }

func TestExampleFilesAreValid(t *testing.T) {
	docs.CheckExamples(t, "witnessd", func(file string) error {
		// This differs from LoadConfig only in not requiring the certificate that `witnessctl init`
		// creates.
		_, err := daemon.LoadRestoreConfig(file)
		return err
	})
	docs.CheckExamples(t, "appliance", func(file string) error {
		_, err := settings.Parse(must.ReadFile(t, file))
		return err
	})
}
