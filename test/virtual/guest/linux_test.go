//go:build integration

package guest

import (
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/image"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/test/probe"
)

// guestModules are the kernel modules for the devices and the file systems of the guest.
var guestModules = strings.Fields(
	"virtio_pci virtio_blk virtio_net virtio_rng 9pnet_virtio 9p crc32c_generic ext4")

// guestKernelArgs omits work that is slow in an emulator, and the checks that a busy machine fails.
const guestKernelArgs = "console=ttyS0 quiet mitigations=off cryptomgr.notests no_timer_check nosoftlockup " +
	"initcall_blacklist=tracer_init_tracefs,ftrace_check_for_weak_functions,crypto_kdf108_init"

// patroniPIDFile contains the process ID of Patroni in the guest.
const patroniPIDFile = "/tmp/patroni.pid"

// bootScript takes the address and the directory of a member, and the directory of PostgreSQL's
// programs. The guest mounts its disk at the path that the member's directory has outside the guest,
// so that patroni.yml needs no change.
//
// Patroni takes over a PostgreSQL that already runs as the primary. Patroni itself would start an
// existing database as a standby, which the witnesses do not promote in a new cluster.
//
// Patroni 3.0 ignores a running PostgreSQL if the start time in postmaster.pid differs from that of the
// process by more than 3 s. A slow guest needs longer than that to load the program. The script therefore
// sets the time to 0, which Patroni does not compare.
const bootScript = `
mount -t proc proc /proc
mount -t devtmpfs dev /dev
mkdir -m 1777 /dev/shm
chmod 1777 /tmp
mount -t ext4 /dev/vda %[2]s
ip link set lo up
ip address add %[1]s/24 dev eth0
ip link set eth0 up
cd %[2]s
chown postgres .
as_postgres="setpriv --reuid postgres --regid postgres --clear-groups env LANG=C.UTF-8"
$as_postgres %[3]s/pg_ctl start --timeout 600 -D %[2]s/data -o "-F -h %[1]s -k %[2]s/sock -N 50 -B 32MB"
$as_postgres sed -i '3s/./0/g' data/postmaster.pid
$as_postgres python3 /usr/bin/patroni patroni.yml &
echo $! >` + patroniPIDFile + `
wait
`

// bootFiles holds the paths of the files from which the guest boots.
type bootFiles struct{ kernel, initramfs, disk string }

// buildBootFiles returns the files of a guest that runs the member. The guest has Debian's kernel,
// and reads Patroni and PostgreSQL from the /usr of this machine.
func buildBootFiles(t *testing.T, l *lab.Lab, m *patroni.Member) bootFiles {
	t.Helper()
	debianDir := unpackDebian(t)
	kernels := must.Get(filepath.Glob(filepath.Join(debianDir, "boot", "vmlinuz-*")))(t)
	must.Equal(t, len(kernels), 1, "the number of kernels in", debianDir)
	files := bootFiles{
		kernel:    filepath.Join(l.DataDir(), "guest.kernel"),
		initramfs: filepath.Join(l.DataDir(), "guest.cpio"),
		disk:      filepath.Join(l.DataDir(), "guest.img"),
	}
	must.WriteFile(t, files.kernel, must.ReadFile(t, kernels[0]))
	must.WriteFile(t, files.initramfs, buildInitramfs(t, debianDir, m))
	createDatabase(t, m)
	m.Host.Run(t, "mke2fs", "-q", "-t", "ext4", "-E", "lazy_itable_init=0", "-d", m.Dir(), files.disk, "256M")
	m.Host.Run(t, "rm", "-r", filepath.Join(m.Dir(), "data")) // Only the guest has the database now.
	return files
}

// unpackDebian returns the directory with Debian's kernel and boot loader, which it downloads on
// first use. The tests of the appliance use the same directory.
func unpackDebian(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(lab.ModuleRoot(t), "out", "debian-amd64")
	runInModule(t, "image/debian.sh", "amd64", dir)
	return dir
}

// buildInitramfs returns the root file system of the guest.
func buildInitramfs(t *testing.T, debianDir string, m *patroni.Member) []byte {
	t.Helper()
	files, missing, err := image.CollectModules(filepath.Join(debianDir, "lib", "modules"), guestModules)
	if err != nil || len(missing) > 0 {
		t.Fatalf("cannot collect the kernel modules: missing %v, error %v", missing, err)
	}
	for i := range files {
		files[i].Path = path.Join("/modules", path.Base(files[i].Path)) // /lib is a link into /usr.
	}
	for _, name := range []string{"/etc/passwd", "/etc/group", "/etc/ld.so.cache"} {
		files = append(files, image.File{Path: name, Mode: 0o644, Data: must.ReadFile(t, name)})
	}
	script := fmt.Appendf(nil, bootScript, m.Host.IP(), m.Dir(), lab.PostgresBinDir(t))
	root := image.Initramfs{
		Files: append(files,
			image.File{Path: "/init", Mode: 0o755, Data: must.ReadFile(t, lab.Build(t, "test/cmd/labguest"))},
			image.File{Path: "/boot.sh", Mode: 0o644, Data: script},
			image.File{Path: "/etc/nsswitch.conf", Mode: 0o644, Data: []byte("hosts: files\n")},
		),
		Dirs:  []string{"/usr", "/proc", "/dev", "/tmp", "/run", m.Dir()},
		Links: map[string]string{"/bin": "usr/bin", "/sbin": "usr/sbin", "/lib": "usr/lib", "/lib64": "usr/lib64"},
	}
	return must.Get(root.Bytes())(t)
}

// createDatabase does the work of Patroni's bootstrap outside the guest, where it is much faster.
func createDatabase(t *testing.T, m *patroni.Member) {
	t.Helper()
	bin := lab.PostgresBinDir(t)
	must.Get(m.Host.Exec(t.Context(), lab.Command{
		User: "postgres", Dir: m.Dir(),
		Argv: []string{bin + "/initdb", "--no-sync", "--auth=trust", "--data-checksums", "--wal-segsize=1", "data"},
	}))(t)
	must.Get(m.Host.Exec(t.Context(), lab.Command{
		User: "postgres", Dir: m.Dir(),
		Argv:  []string{bin + "/postgres", "--single", "-F", "-c", "exit_on_error=on", "-D", "data", "postgres"},
		Stdin: "CREATE ROLE replicator LOGIN REPLICATION;" + probe.Schema + "\n",
	}))(t)
}

// runInModule runs a program on this machine, in the root directory of the Go module.
func runInModule(t *testing.T, argv ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
	cmd.Dir, cmd.Env = lab.ModuleRoot(t), append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%q: %v\n%s", argv, err, out)
	}
}
