package hw

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// Disk is the device that holds a directory.
type Disk struct {
	Name     string `json:"name" doc:"kernel name of the device"`
	Model    string `json:"model,omitempty"`
	Kind     string `json:"kind" enum:"sd-card,emmc,nvme,virtual,disk,other"`
	Bytes    int64  `json:"bytes" doc:"size of the disk, in bytes"`
	Written  int64  `json:"written" doc:"bytes written to the disk by all processes since boot"`
	Free     int64  `json:"free" doc:"free bytes available to the witness, or -1 if unknown"`
	ReadOnly bool   `json:"read_only,omitempty" doc:"true if the data directory is read-only"`
	// WearPercent is told by eMMC only, in steps of a tenth. 100 means at its end.
	WearPercent int  `json:"worn,omitempty" doc:"upper estimate of the used life of the disk, in percent, or 0 if not reported"`
	SpareLow    bool `json:"spare_low,omitempty" doc:"true if the disk has used most of its spare blocks"`

	WrittenPerDay    int64   `json:"per_day,omitempty" doc:"average bytes written per day since the witness started, or 0 if not yet known"`
	MinLifetimeYears float64 `json:"years,omitempty" doc:"estimated minimum lifetime in years at the current write rate, capped at 100. Reported only for flash storage"`
}

const sector = 512 // of the statistics, whatever the disk has; Documentation/block/stat.rst

// Disk returns the disk that a device number stands for, or nil if there is none
// behind it, as with a file system in memory. A partition counts as its disk.
func (r Root) Disk(major, minor uint32) *Disk {
	link := r.path("sys/dev/block", fmt.Sprintf("%d:%d", major, minor))
	real, err := filepath.EvalSymlinks(link)
	if err != nil {
		return nil
	}
	dir, err := filepath.Rel(r.real(), real)
	if err != nil {
		return nil
	}
	if r.text(dir, "partition") != "" {
		dir = filepath.Dir(dir)
	}
	d := &Disk{Name: filepath.Base(dir), Kind: "other"}
	if sectors, ok := r.number(dir, "size"); ok {
		d.Bytes = sectors * sector
	}
	if fields := strings.Fields(r.text(dir, "stat")); len(fields) > 6 {
		n, _ := strconv.ParseInt(fields[6], 10, 64)
		d.Written = n * sector
	}
	d.Model = strings.TrimSpace(r.text(dir, "device/model") + r.text(dir, "device/name"))
	switch {
	case strings.HasPrefix(d.Name, "mmcblk"):
		d.Kind = cmp.Or(map[string]string{"SD": "sd-card", "MMC": "emmc"}[r.text(dir, "device/type")], "other")
		d.wear(r, dir)
	case strings.HasPrefix(d.Name, "nvme"):
		d.Kind = "nvme"
	case strings.HasPrefix(d.Name, "vd"), strings.HasPrefix(d.Name, "xvd"):
		d.Kind = "virtual"
	case strings.HasPrefix(d.Name, "sd"):
		d.Kind = "disk"
	}
	return d
}

// real is the root without symbolic links, as EvalSymlinks returns what is below it.
func (r Root) real() string {
	if real, err := filepath.EvalSymlinks(string(r)); err == nil {
		return real
	}
	return string(r)
}

// wear reads what eMMC says of itself, JESD84-B51, 7.4.26 and 7.4.27: life_time
// holds 0x01 (up to 10 % used) to 0x0B (past its end) for two kinds of memory, and
// pre_eol_info 0x02 or 0x03 when 80 or 90 % of the spare blocks are gone. SD cards
// have neither.
func (d *Disk) wear(r Root, dir string) {
	for _, word := range strings.Fields(r.text(dir, "device/life_time")) {
		if n, err := strconv.ParseInt(word, 0, 32); err == nil && n > 0 && n <= pastEnd {
			d.WearPercent = max(d.WearPercent, min(int(n)*10, 100))
		}
	}
	eol, _ := r.number(dir, "device/pre_eol_info")
	d.SpareLow = eol >= 2
}

const pastEnd = 0x0b // larger values mean that the device does not tell

// IsFlash reports whether the disk wears out from being written.
func (d *Disk) IsFlash() bool { return d.Kind == "sd-card" || d.Kind == "emmc" }

// overwrites is how often a card can be written from end to end, reckoned on the
// safe side: the cells of cheap cards stand several hundred cycles, and small
// synced writes cost them several times what is written. Makers state neither.
const overwrites = 100

const (
	day      = 24 * time.Hour
	year     = 365 * day
	maxYears = 100
)

// EstimateLifetime fills in WrittenPerDay and MinLifetimeYears from what was written in a time.
func (d *Disk) EstimateLifetime(written int64, in time.Duration) {
	if in <= 0 || written < 0 {
		return
	}
	d.WrittenPerDay = int64(float64(written) / in.Seconds() * day.Seconds())
	if !d.IsFlash() || d.Bytes == 0 {
		return
	}
	left := float64(d.Bytes) * overwrites * float64(100-d.WearPercent) / 100
	d.MinLifetimeYears = maxYears
	if d.WrittenPerDay > 0 {
		d.MinLifetimeYears = min(maxYears, left/float64(d.WrittenPerDay)/(year.Hours()/day.Hours()))
	}
}
