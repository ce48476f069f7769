package settings

// RestoreDir is the folder, in memory, in which a backup waits to be restored. The set-up page fills
// it, or the first process from the boot partition.
const RestoreDir = "/tmp/restore"

// The files in [Restoring].
const (
	BackupFile      = "quorate.backup"
	BackupKeyFile   = "backup.key"
	WitnessKeysFile = "keys.json" // of the witnesses that may have made the backup; optional
	ClockFile       = "clock.txt" // the time now, as in RFC 3339, for a machine that nobody tells it; optional
)

// RestoreLimits has the most bytes of each. Together they leave room in /tmp.
var RestoreLimits = map[string]int64{BackupFile: 14 << 20, BackupKeyFile: 64 << 10, WitnessKeysFile: 1 << 20, ClockFile: 100}
