//go:build integration

package image

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/image/ondemand"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/routing/routerlab"
)

const speakerIPv4, speakerIPv6 = "10.77.0.19", "fd00:77::19"

// speakerNeighbors adds the appliance to the BIRD configuration of the guide.
const speakerNeighbors = `
protocol bgp appliance4 from witness4 { neighbor ` + speakerIPv4 + `; }
protocol bgp appliance6 from witness6 { neighbor ` + speakerIPv6 + `; }
`

// speakerManifest takes both addresses of the router. The hold time suits an emulated machine. The
// cluster has no primary, so the appliance is the next hop of the service address.
const speakerManifest = testZone + `
bgp: {local_as: 65100, hold_time: 90s, dns_anycast: [` + routerlab.AnycastIPv4 + `, "` + routerlab.AnycastIPv6 + `"]}
routers: [{name: r1, addresses: [%s, %q], as: 65000, settings: {password: ` + routerlab.Password + `}}]
hosts: [{name: h1, addresses: [10.77.0.21]}]
clusters:
- name: c1
  kind: lease
  fencing: self
  members: [{name: a, host: h1}]
  service_addresses: [{address: ` + routerlab.ServiceIPv4 + `, method: bgp}]
`

// TestBGP connects an appliance to BIRD over IPv4 and IPv6, with a session password. A client behind
// the router then queries the anycast addresses.
func TestBGP(t *testing.T) {
	requireFullRun(t, *arch == "amd64", "`make image-test` runs this one on amd64: it compiles GoBGP")
	l := lab.Open(t)
	router := routerlab.New(t, l, nil).AddRouter(t, routerlab.Options{
		Software: routerlab.BIRD,
		Edit:     func(config string) string { return config + speakerNeighbors },
	})
	v := startSpeakerVM(t, l, router.Host)
	v.waitForConsole("this witness is now the Raft leader")
	// On a busy host, the emulated machine can miss the deadline of a TLS handshake for minutes.
	callAPI := func(method, path, body string) {
		must.NoError(t, lab.PollEvery(t.Context(), bootTimeout, vmPollInterval, path, func(ctx context.Context) error {
			_, err := v.callAPI(ctx, v.clientTLS, method, path, body)
			return err
		}))
	}
	callAPI("GET", "/v1/status", "")
	// The checksum of the program is in RAM, but has less than 1 KiB.
	const unused = "0 processes with 0 KiB, files with 0 KiB"
	must.Contain(t, v.readProgramUsage(ondemand.BGP), unused)

	manifest := fmt.Sprintf(speakerManifest, router.Host.IP(), routerlab.IPv6(router.Host))
	callAPI("PUT", "/v1/config?by=test", manifest)
	v.waitForConsole("unpacked the program witness-bgp")
	for address, want := range map[string]string{
		routerlab.ServiceIPv4: speakerIPv4, routerlab.AnycastIPv4: speakerIPv4, routerlab.AnycastIPv6: speakerIPv6,
	} {
		mustPoll(t, bootTimeout, "the route to "+address, func(ctx context.Context) error {
			got, err := router.NextHops(ctx, address)
			return lab.ErrorUnless(err == nil && slices.Equal(got, []string{want}), fmt.Sprint(got, err))
		})
	}
	for _, address := range []string{routerlab.AnycastIPv4, routerlab.AnycastIPv6} {
		for _, network := range []string{"udp", "tcp"} {
			mustPoll(t, bootTimeout, network+" DNS on "+address, func(ctx context.Context) error {
				return checkTestRecord(ctx, router.Client, network, address)
			})
		}
	}

	// This shows that the same measurement detects the program, and that the other one stays on the disk.
	if used := v.readProgramUsage(ondemand.BGP); !strings.HasPrefix(used, "1 processes") ||
		strings.Contains(used, "files with 0 KiB") {
		t.Errorf("witness-bgp was not found although it announces routes: %s", used)
	}
	must.Contain(t, v.readProgramUsage(ondemand.VMFence), unused)
	if console := strings.Join(v.consoleLines(), "\n"); strings.Contains(strings.ToLower(console), "out of memory") {
		t.Error("the appliance ran out of memory")
	}
}

// startSpeakerVM boots an appliance with witness-bgp and the fault injector in the lab's network.
func startSpeakerVM(t *testing.T, l *lab.Lab, gateway *lab.Host) *faultyVM {
	t.Helper()
	a := newAppliance(t, "v9.1.0")
	a.OnDemand = map[ondemand.Program][]byte{
		ondemand.BGP: buildProgram(t, a.Version, "../../cmd/witness-bgp"),
		// The real program takes minutes to compile. This test only measures whether it is unpacked.
		ondemand.VMFence: make([]byte, 1<<20),
	}
	a.Programs = append(a.Programs, executableFile("/faultinjector", buildProgram(t, a.Version, "./faultinjector")))
	a.KernelArgs = "rdinit=/faultinjector" // The injector starts /init.
	files, client := initWitnessFiles(t, "w1", speakerIPv4)
	settings := fmt.Sprintf("address: %s/24, %s/64\ngateway: %s, %s\nanycast: %s, %s\nunhealthy_timeout: 30m\n",
		speakerIPv4, speakerIPv6, gateway.IP(), routerlab.IPv6(gateway), routerlab.AnycastIPv4, routerlab.AnycastIPv6)
	disk, _ := flashDisk(t, a, append(files, settingsFile(settings))...)

	plug := must.Get(l.AddTap(t.Context(), "w1"))(t)
	defer plug.Close()
	v := &faultyVM{
		vm:             &vm{t: t, address: speakerIPv4, dialOverride: gateway.DialContext, tapFiles: []*os.File{plug}},
		clientTLS:      loadAdminTLS(t, client),
		injectorSocket: filepath.Join(socketDir(t), "injector"),
	}
	serial := []string{"-no-reboot", "-serial", "unix:" + v.injectorSocket + ",server=on,wait=off"}
	v.bootFromDisk(disk, guestMAC, append(serial, netdevOptions("lab", "tap,fd=3")...))
	return v
}

// readProgramUsage returns the injector's report about the memory that a program uses.
func (v *faultyVM) readProgramUsage(program ondemand.Program) (usage string) {
	v.t.Helper()
	v.injectFault(program.Name)
	for _, line := range v.consoleLines() {
		if _, report, found := strings.Cut(line, "faultinjector: usage: "); found {
			usage = report
		}
	}
	v.t.Logf("%s: %s", program.Name, usage)
	return usage
}

// checkTestRecord returns an error unless the DNS server at an address returns the record of testZone.
func checkTestRecord(ctx context.Context, client *lab.Host, network, address string) error {
	conn, err := client.DialContext(ctx, network, net.JoinHostPort(address, "53"))
	if err != nil {
		return err
	}
	defer conn.Close()
	reply, _, err := (&dns.Client{Net: network}).ExchangeWithConnContext(ctx, newDNSQuery(), &dns.Conn{Conn: conn})
	if err != nil {
		return err
	}
	return lab.CheckContains(fmt.Sprint(reply.Answer), "192.0.2.7")
}
