// Command mkimage packs the static binaries into an OCI image without a base image, or together
// with a kernel into the disk image of an appliance.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"

	"github.com/quorate/quorate/image"
	"github.com/quorate/quorate/internal/usererror"
)

func main() {
	if err := run(); err != nil {
		usererror.Print(os.Stderr, "mkimage", err)
		os.Exit(1)
	}
}

// run executes the subcommand disk or keys. Without a subcommand, it builds the OCI image.
func run() error {
	if len(os.Args) > 1 {
		switch os.Args[1] {
		case "disk":
			return runDiskCommand(os.Args[2:])
		case "keys":
			return runKeysCommand(os.Args[2:])
		}
	}
	arch := flag.String("arch", "amd64", "architecture: amd64, arm64 or arm")
	bin := flag.String("bin", "bin", "directory with the static Quorate binaries built for -arch")
	out := flag.String("out", "", "output file (default out/quorate-ARCH.oci.tar)")
	version := flag.String("version", "dev", "container image tag")
	flag.Usage = func() {
		fmt.Fprint(flag.CommandLine.Output(),
			"mkimage builds a minimal OCI image from the static binaries, without a shell or package manager.\n\n"+
				"Example:\n  mkimage -arch arm64 -bin out/bin-arm64 -version v0.1.0\n"+
				"  mkimage disk -help          # build an appliance image\n"+
				"  mkimage keys -help          # create Secure Boot keys\n\n")
		flag.PrintDefaults()
	}
	flag.Parse()
	if flag.NArg() > 0 {
		return fmt.Errorf("unknown command %q. The commands are `disk` and `keys`. "+
			"To build an OCI image, run `mkimage` without a command. Run `mkimage -help` for examples", flag.Arg(0))
	}
	if *out == "" {
		*out = filepath.Join("out", "quorate-"+*arch+".oci.tar")
	}
	oci := &image.OCI{
		Arch: *arch, Name: "quorate:" + *version, Created: image.BuildTime(),
		Entrypoint: []string{"/bin/witnessd"}, Cmd: []string{"--config", "/etc/quorate/witnessd.yaml"},
		Ports:   []string{"53/tcp", "53/udp", "2379/tcp", "7400/tcp", "8080/tcp"},
		Volumes: []string{"/var/lib/quorate"},
	}
	if *arch == "arm" {
		oci.Variant = "v7"
	}
	for _, name := range []string{"witnessd", "witnessctl", "witness-vmfence", "witness-bgp"} {
		data, err := os.ReadFile(filepath.Join(*bin, name))
		if err != nil {
			return fmt.Errorf("cannot read a required binary. Build the binaries first, or run `make oci`. Cause: %w",
				err)
		}
		oci.Files = append(oci.Files, image.File{Path: "/bin/" + name, Mode: 0o755, Data: data})
	}
	f, err := os.Create(*out)
	if err != nil {
		return err
	}
	n, err := oci.WriteTo(f)
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	fmt.Printf("%s: %.1f MB\n", *out, float64(n)/1e6)
	return nil
}
