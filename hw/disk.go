package hw

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// Disk describes the block device that holds a directory.
type Disk struct {
	Name     string `json:"name" doc:"kernel name of the disk, such as sda"`
	Model    string `json:"model,omitempty"`
	Kind     string `json:"kind" enum:"sd-card,emmc,nvme,virtual,disk,other"`
	Bytes    int64  `json:"bytes" doc:"size of the disk, in bytes"`
	Written  int64  `json:"written" doc:"bytes written to the disk by all processes since boot"`
	Free     int64  `json:"free" doc:"free bytes available to the witness, or -1 if unknown"`
	ReadOnly bool   `json:"read_only,omitempty" doc:"true if the data directory is read-only"`
	// WearPercent is reported only by eMMC devices, in steps of 10. The value 100 means end of
	// life.
	WearPercent int  `json:"worn,omitempty" doc:"disk wear, as a percentage of the disk's rated life (an upper estimate). 0 if the disk does not report its wear"`
	SpareLow    bool `json:"spare_low,omitempty" doc:"true if the disk has used most of its spare blocks"`

	WrittenPerDay int64 `json:"per_day,omitempty" doc:"average bytes written per day since the witness started, or 0 if not yet known"`
	// MinLifetimeYears is the estimated minimum lifetime in years at the current write rate, capped
	// at 100. It is reported only for flash storage.
	MinLifetimeYears float64 `json:"years,omitempty"`
}

// sectorSize is the unit of the kernel's block statistics in bytes, regardless of the disk's own
// sector size; see Documentation/block/stat.rst.
const sectorSize = 512

// Disk returns the disk with the given device number, or nil if there is none, as for a file system
// in memory. For a partition it returns the whole disk. It does not set Free or ReadOnly.
func (r Root) Disk(major, minor uint32) *Disk {
	link := r.path("sys/dev/block", fmt.Sprintf("%d:%d", major, minor))
	resolved, err := filepath.EvalSymlinks(link)
	if err != nil {
		return nil
	}
	dir, err := filepath.Rel(r.resolveSymlinks(), resolved)
	if err != nil {
		return nil
	}
	if r.readText(dir, "partition") != "" {
		dir = filepath.Dir(dir)
	}
	d := &Disk{Name: filepath.Base(dir), Kind: "other"}
	if sectors, ok := r.readInt(dir, "size"); ok {
		d.Bytes = sectors * sectorSize
	}
	if fields := strings.Fields(r.readText(dir, "stat")); len(fields) > 6 {
		// The seventh field is the number of sectors written.
		n, _ := strconv.ParseInt(fields[6], 10, 64)
		d.Written = n * sectorSize
	}
	d.Model = strings.TrimSpace(r.readText(dir, "device/model") + r.readText(dir, "device/name"))
	switch {
	case strings.HasPrefix(d.Name, "mmcblk"):
		switch r.readText(dir, "device/type") {
		case "SD":
			d.Kind = "sd-card"
		case "MMC":
			d.Kind = "emmc"
		}
		d.readEMMCWear(r, dir)
	case strings.HasPrefix(d.Name, "nvme"):
		d.Kind = "nvme"
	case strings.HasPrefix(d.Name, "vd"), strings.HasPrefix(d.Name, "xvd"):
		d.Kind = "virtual"
	case strings.HasPrefix(d.Name, "sd"):
		d.Kind = "disk"
	}
	return d
}

// resolveSymlinks returns the path of the root with symbolic links resolved, so that it is a prefix
// of the paths that EvalSymlinks returns for files below it. On error it returns the path
// unchanged.
func (r Root) resolveSymlinks() string {
	if resolved, err := filepath.EvalSymlinks(string(r)); err == nil {
		return resolved
	}
	return string(r)
}

// readEMMCWear sets WearPercent and SpareLow from the health data of an eMMC device (JESD84-B51,
// sections 7.4.26 and 7.4.27). The attribute life_time holds a value from 0x01 (up to 10% used) to
// 0x0B (lifetime exceeded) for each of two kinds of memory. The attribute pre_eol_info is 0x02 or
// 0x03 when 80% or 90% of the spare blocks are used. SD cards have neither attribute.
func (d *Disk) readEMMCWear(r Root, dir string) {
	for _, word := range strings.Fields(r.readText(dir, "device/life_time")) {
		if n, err := strconv.ParseInt(word, 0, 32); err == nil && n > 0 && n <= lifeTimeExceeded {
			d.WearPercent = max(d.WearPercent, min(int(n)*10, 100))
		}
	}
	eol, _ := r.readInt(dir, "device/pre_eol_info")
	d.SpareLow = eol >= 2
}

// lifeTimeExceeded is the highest valid value of life_time. Larger values mean that the device does
// not report its wear.
const lifeTimeExceeded = 0x0b

// IsFlash reports whether the disk is an SD card or an eMMC device, which wear out from being
// written.
func (d *Disk) IsFlash() bool { return d.Kind == "sd-card" || d.Kind == "emmc" }

// assumedWriteCycles is a conservative estimate of how often a card can be overwritten completely.
// The cells of cheap cards endure several hundred cycles, and small synced writes cause several
// times the wear of their size. Manufacturers specify neither figure.
const assumedWriteCycles = 100

const (
	day      = 24 * time.Hour
	year     = 365 * day
	maxYears = 100
)

// EstimateLifetime sets WrittenPerDay from the number of bytes that were written during period. For
// flash storage of known size, it also sets MinLifetimeYears to the time until the remaining write
// capacity is used up at that rate.
func (d *Disk) EstimateLifetime(written int64, period time.Duration) {
	if period <= 0 || written < 0 {
		return
	}
	d.WrittenPerDay = int64(float64(written) / period.Seconds() * day.Seconds())
	if !d.IsFlash() || d.Bytes == 0 {
		return
	}
	writableBytes := float64(d.Bytes) * assumedWriteCycles * float64(100-d.WearPercent) / 100
	d.MinLifetimeYears = maxYears
	if d.WrittenPerDay > 0 {
		d.MinLifetimeYears = min(maxYears, writableBytes/float64(d.WrittenPerDay)/(year.Hours()/day.Hours()))
	}
}
