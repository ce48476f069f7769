package calendar

import (
	"archive/zip"
	"bufio"
	_ "embed"
	"io/fs"
	"os"
	"strings"
	"sync"
	"time"
)

// builtinZip is IANA's time zone database, as compiled by update-tzdata.sh. The appliance and the
// container image have no other copy. It replaces time/tzdata, which is only as new as the Go
// release and does not report its version.
//
//go:embed tzdata.zip
var builtinZip string

// zoneDatabase loads zones from the system's database, unless the built-in one is newer.
type zoneDatabase struct {
	version string
	origin  string   // origin is "system" or "built-in".
	sources []fs.FS  // sources is in order of preference.
	loaded  sync.Map // loaded caches the *time.Location of each name that was found.
}

// zones returns the time zone database of this process, and opens it on first use.
var zones = sync.OnceValue(func() *zoneDatabase { return openZones(os.DirFS("/usr/share/zoneinfo")) })

// openZones returns a database that prefers the system's zone files if they are at least as new as
// the built-in ones. Otherwise, it uses only the built-in files.
func openZones(system fs.FS) *zoneDatabase {
	builtin, err := zip.NewReader(strings.NewReader(builtinZip), int64(len(builtinZip)))
	if err != nil {
		panic("the built-in time zone database is damaged: " + err.Error())
	}
	// Versions are a year and a letter, so they compare as strings. A missing version is oldest.
	if version := versionOf(system); version >= versionOf(builtin) {
		// Some distributions move old zone names to an optional package.
		return &zoneDatabase{version: version, origin: "system", sources: []fs.FS{system, builtin}}
	}
	return &zoneDatabase{version: versionOf(builtin), origin: "built-in", sources: []fs.FS{builtin}}
}

// versionOf returns the IANA release of a database, such as "2026c", or "" if it is unknown.
func versionOf(database fs.FS) string {
	file, err := database.Open("tzdata.zi")
	if err != nil {
		return ""
	}
	defer func() { _ = file.Close() }()
	line, _ := bufio.NewReader(file).ReadString('\n')
	version, found := strings.CutPrefix(strings.TrimSpace(line), "# version ")
	if !found || !strings.HasPrefix(version, "2") { // Some builds have the version "unknown".
		return ""
	}
	return version
}

// load returns a zone, or nil if no source has it.
func (d *zoneDatabase) load(name string) *time.Location {
	if zone, ok := d.loaded.Load(name); ok {
		return zone.(*time.Location)
	}
	for _, source := range d.sources {
		data, err := fs.ReadFile(source, name)
		if err != nil {
			continue
		}
		if zone, err := time.LoadLocationFromTZData(name, data); err == nil {
			d.loaded.Store(name, zone)
			return zone
		}
	}
	return nil
}

// ZoneData returns the IANA release that this process uses, and its origin: "system" or "built-in".
func ZoneData() (version, origin string) { return zones().version, zones().origin }
