package command

import (
	"archive/zip"
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/cmd/witnessctl/cli"
	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/image/setup"
	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/witness/membership/appliance"
)

// newSetupCommand returns the hidden command `witnessd setup`, which serves the setup page of an
// appliance. The page is part of witnessd because the appliance's init process is small and has no
// TLS support. Init also runs the subcommands `restore` and `recover`.
func newSetupCommand() *cobra.Command {
	var listen string
	c := &cobra.Command{
		Use: "setup", Short: "Serve the setup page of a new appliance",
		Long: `Serve the setup page of a new appliance, and show its address on the consoles.
The init process of the appliance starts this command. It works only on an appliance.`,
		Example: "  witnessd setup", Args: cobra.NoArgs, Hidden: true,
		RunE: func(c *cobra.Command, _ []string) error {
			listener, err := net.Listen("tcp", listen)
			if err != nil {
				return err
			}
			server := &setup.Server{
				Machine:    appliance.InitClient{Socket: settings.SetupSocket},
				Bootstrap:  bootstrapWitnessCluster,
				RestoreDir: settings.RestoreDir,
			}
			return server.Serve(c.Context(), listener)
		},
	}
	c.Flags().StringVar(&listen, "listen", ":443", "address to listen on")
	restoreCommand := adaptToAppliance(newApplianceRestoreCommand(), "the file restore/"+settings.ClockFile)
	recoverCommand := adaptToAppliance(newRecoverCommand(), "`clock:` in recover.yaml")
	c.AddCommand(restoreCommand, recoverCommand)
	return c
}

// bootstrapWitnessCluster runs `witnessctl init` to create a new witness cluster with this
// appliance as its first witness. It leaves the witness's files in settings.BootstrapDir, for the
// init process to install. It returns the operator's client files as a ZIP archive, and removes
// them from the appliance.
func bootstrapWitnessCluster(ctx context.Context, s *settings.Settings, address string) ([]byte, error) {
	clientDir := settings.BootstrapDir + ".owner"
	for _, dir := range []string{settings.BootstrapDir, clientDir} {
		if err := os.RemoveAll(dir); err != nil {
			return nil, err
		}
	}
	args := []string{
		"init", "--name", s.Name, "--address", address, "--dir", settings.BootstrapDir, "--client", clientDir,
		"--no-start",
	}
	if s.Site != "" {
		args = append(args, "--site", s.Site)
	}
	var output bytes.Buffer
	if code := cli.Run(ctx, args, strings.NewReader(""), &output, &output); code != cli.ExitOK {
		return nil, errors.Join(errors.New(usererror.Unwrap(output.String())), os.RemoveAll(clientDir))
	}
	archive, err := zipDirectory(clientDir)
	return archive, errors.Join(err, os.RemoveAll(clientDir))
}

// zipDirectory returns the files in dir as a ZIP archive, a format that every operating system can
// open. dir must not contain subdirectories.
func zipDirectory(dir string) ([]byte, error) {
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var buf bytes.Buffer
	w := zip.NewWriter(&buf)
	for _, f := range files {
		raw, err := os.ReadFile(filepath.Join(dir, f.Name()))
		if err != nil {
			return nil, err
		}
		header := &zip.FileHeader{Name: f.Name(), Method: zip.Deflate, Modified: time.Now()}
		header.SetMode(0o600)
		entry, err := w.CreateHeader(header)
		if err != nil {
			return nil, err
		}
		if _, err := entry.Write(raw); err != nil {
			return nil, err
		}
	}
	err = w.Close()
	return buf.Bytes(), err
}
