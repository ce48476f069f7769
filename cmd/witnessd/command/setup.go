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
	"github.com/quorate/quorate/witness/membership/appliance"
)

// setupCommand serves the set-up page of an appliance. Its first process is small and
// speaks no TLS; this program can all that already.
func setupCommand() *cobra.Command {
	var listen string
	c := &cobra.Command{
		Use: "setup", Short: "Serve the setup page of a new appliance",
		Long: `Serve the setup page of a new appliance, and show its address on the consoles.
The init process of the appliance starts this command. It works only on an appliance.`,
		Example: "  witnessd setup", Args: cobra.NoArgs, Hidden: true,
		RunE: func(c *cobra.Command, _ []string) error {
			l, err := net.Listen("tcp", listen)
			if err != nil {
				return err
			}
			return (&setup.Server{Machine: appliance.InitClient{Socket: settings.SetupSocket}, Bootstrap: foundHere, RestoreDir: settings.RestoreDir}).Serve(c.Context(), l)
		},
	}
	c.Flags().StringVar(&listen, "listen", ":443", "address to listen on")
	c.AddCommand(withoutShell(restoreHereCommand(), "the file restore/"+settings.ClockFile), withoutShell(recoverCommand(), "`clock:` in recover.yaml"))
	return c
}

// foundHere has `witnessctl init` make a cluster, leaves the folder of the witness to
// the first process, and returns that of its owner packed.
func foundHere(ctx context.Context, s *settings.Settings, address string) ([]byte, error) {
	owner := settings.BootstrapDir + ".owner"
	for _, dir := range []string{settings.BootstrapDir, owner} {
		if err := os.RemoveAll(dir); err != nil {
			return nil, err
		}
	}
	args := []string{"init", "--name", s.Name, "--address", address, "--dir", settings.BootstrapDir, "--client", owner, "--no-start"}
	if s.Site != "" {
		args = append(args, "--site", s.Site)
	}
	var said bytes.Buffer
	if code := cli.Run(ctx, args, strings.NewReader(""), &said, &said); code != cli.ExitOK {
		return nil, errors.Join(errors.New(said.String()), os.RemoveAll(owner))
	}
	packed, err := pack(owner)
	return packed, errors.Join(err, os.RemoveAll(owner))
}

// pack returns the files of a folder as a ZIP file, which every computer opens.
func pack(dir string) ([]byte, error) {
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	for _, f := range files {
		raw, err := os.ReadFile(filepath.Join(dir, f.Name()))
		if err != nil {
			return nil, err
		}
		head := &zip.FileHeader{Name: f.Name(), Method: zip.Deflate, Modified: time.Now()}
		head.SetMode(0o600)
		to, err := w.CreateHeader(head)
		if err != nil {
			return nil, err
		}
		if _, err := to.Write(raw); err != nil {
			return nil, err
		}
	}
	err = w.Close()
	return b.Bytes(), err
}
