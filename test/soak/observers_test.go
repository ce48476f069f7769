//go:build integration

package soak

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

const (
	sampleInterval = 15 * time.Second
	// pageTime is how long a viewer stays on one page.
	pageTime = 30 * time.Second
	mebibyte = 1 << 20
)

// startReceiver starts a webhook that logs and counts notifications, and returns its URL.
func (d *deployment) startReceiver(t *testing.T) string {
	log, address := d.createLog(t, "notifications.log"), d.witnesses.Client.IP()+":9000"
	server := &httptest.Server{
		Listener: must.Get(d.witnesses.Client.Listen(t.Context(), address))(t),
		Config:   &http.Server{ReadTimeout: time.Minute},
	}
	server.Config.Handler = http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if body, err := io.ReadAll(r.Body); err == nil && json.Valid(body) {
			fmt.Fprintf(log, "%s %s\n", time.Now().Format(time.TimeOnly), body)
			d.notifications.Add(1)
		}
	})
	server.Start()
	t.Cleanup(server.Close)
	return server.URL
}

// viewer makes the requests of the web UI to one witness.
type viewer struct {
	witness    *lab.Node
	updates    atomic.Int64
	lastUpdate atomic.Int64 // lastUpdate is in Unix nanoseconds.
}

// startViewers starts one viewer for each witness.
func (d *deployment) startViewers(t *testing.T) {
	pages := [][]string{
		{"/v1/overview?limit=1", "/v1/incidents", "/v1/replication-map", "/v1/services"},
		{"/v1/alerts?all=true", "/v1/drills", "/v1/executions"},
		{"/v1/witnesses", "/v1/routing", "/v1/risks"},
	}
	for _, c := range d.clusters {
		path := "/v1/clusters/" + c.name
		pages = append(pages, []string{path + "/overview", path + "/explain", path + "/lag", path + "/history"})
	}
	browser := d.witnesses.Client.APIClient(pageTime, d.witnesses.Admin.TLS())
	for _, n := range d.witnesses.Nodes {
		v := &viewer{witness: n}
		d.viewers = append(d.viewers, v)
		must.Run(t, func(ctx context.Context) error {
			for i := 0; ctx.Err() == nil; i++ {
				v.watchPage(ctx, browser.Client, pages[i%len(pages)])
				lab.Sleep(t, time.Second)
			}
			return nil
		})
	}
}

// watchPage counts the successful updates of a page until the connection ends.
func (v *viewer) watchPage(ctx context.Context, client *http.Client, paths []string) {
	address := v.witness.URL() + "/v1/live?" + url.Values{"read": paths}.Encode()
	request, _ := http.NewRequestWithContext(ctx, "GET", address, nil) // The URL is always valid.
	response, err := client.Do(request)
	if err != nil {
		return
	}
	defer response.Body.Close()
	lines := bufio.NewScanner(response.Body)
	lines.Buffer(nil, 16*mebibyte)
	for isLoaded := false; lines.Scan(); {
		var update struct{ Status int }
		data := bytes.TrimPrefix(lines.Bytes(), []byte("data: "))
		if json.Unmarshal(data, &update) == nil && update.Status == http.StatusOK {
			v.updates.Add(1)
			isLoaded = true
		}
		if isLoaded { // A heartbeat confirms that the page is still current.
			v.lastUpdate.Store(time.Now().UnixNano())
		}
	}
}

// readProfile returns a profile in the format of pprof, and the time on the witness's clock.
func readProfile(ctx context.Context, n *lab.Node, name string) (profile []byte, date time.Time, err error) {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", n.Dir+"/data/pprof.sock")
	}
	request, _ := http.NewRequestWithContext(ctx, "GET", "http://localhost/debug/pprof/"+name, nil) // It is valid.
	response, err := (&http.Transport{DialContext: dial, DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return nil, date, err
	}
	defer response.Body.Close()
	profile, readErr := io.ReadAll(response.Body)
	date, err = http.ParseTime(response.Header.Get("Date"))
	return profile, date, errors.Join(readErr, err)
}

// takeSample measures a witness. It fails while the witness is down or paused. It uses the metrics,
// because a heap profile needs much memory itself.
func (d *deployment) takeSample(ctx context.Context, n *lab.Node) (sample, error) {
	client := n.Host.APIClient(sampleInterval/4, d.witnesses.Admin.TLS())
	_, metrics, metricsErr := client.Call(ctx, "GET", n.URL()+"/metrics", "", nil)
	status, statusErr := n.Status(ctx)
	var disk syscall.Statfs_t
	failed := errors.Join(metricsErr, statusErr, syscall.Statfs(n.Dir, &disk))
	readMetric := func(name string) (number float64) {
		_, rest, _ := strings.Cut(metrics, "\n"+name+" ")
		_, err := fmt.Sscan(rest, &number)
		failed = errors.Join(failed, err)
		return number
	}
	started := time.Unix(int64(readMetric("process_start_time_seconds")), 0).Format(time.TimeOnly)
	s := sample{at: time.Now(), process: status.Node + " since " + started, role: "follower"}
	if status.Leader == status.Node {
		s.role = "leader"
	}
	s.values = [...]float64{
		readMetric("go_memstats_next_gc_bytes") / mebibyte, // The goal grows with the live heap.
		// The resident memory can hide a leak, because it shrinks when Linux evicts pages of the program.
		(readMetric("go_memstats_sys_bytes") - readMetric("go_memstats_heap_released_bytes")) / mebibyte,
		readMetric("process_resident_memory_bytes") / mebibyte,
		readMetric("go_goroutines"),
		readMetric("process_open_fds"),
		float64(disk.Blocks-disk.Bfree) * float64(disk.Bsize) / mebibyte,
	}
	return s, failed
}

// describeDescriptors lists the file descriptors of a witness by kind, or returns the reason why it cannot.
func describeDescriptors(n *lab.Node) string {
	pids, err := n.Host.PIDs()
	for _, pid := range pids {
		process, _ := procfs.NewProc(pid) // If the process has exited, Comm returns no name.
		if name, _ := process.Comm(); name == "witnessd" {
			counts, err := countDescriptors(process)
			if err != nil {
				return err.Error()
			}
			return formatCounts(counts)
		}
	}
	return errors.Join(errors.New("witnessd is not running"), err).Error()
}

// startSampling writes samples.csv and descriptors.log. The returned function ends the sampling and
// returns the samples.
func (d *deployment) startSampling(t *testing.T) func() []sample {
	var samples []sample
	file, descriptors := d.createLog(t, "samples.csv"), d.createLog(t, "descriptors.log")
	names := lab.Map(resources[:], func(r resource) string { return r.name })
	fmt.Fprintln(file, "time,process,role,"+strings.Join(names, ","))
	stop := must.Run(t, func(ctx context.Context) error {
		for tick := time.Tick(sampleInterval); ; {
			select {
			case <-ctx.Done():
				return nil
			case <-tick:
			}
			for _, n := range d.witnesses.Nodes {
				if s, err := d.takeSample(ctx, n); err == nil {
					samples = append(samples, s)
					values := lab.Map(s.values[:], func(v float64) string { return fmt.Sprintf("%.1f", v) })
					fmt.Fprintf(file, "%s,%s,%s,%s\n",
						s.at.Format(time.RFC3339), s.process, s.role, strings.Join(values, ","))
					fmt.Fprintf(descriptors, "%s %s as %s: %s\n",
						s.at.Format(time.TimeOnly), s.process, s.role, describeDescriptors(n))
				}
			}
		}
	})
	return func() []sample { stop(); return samples }
}
