package settings

// RestoreDir is the in-memory directory that holds a backup until it is restored. Either the setup
// page fills it, or init does so from the boot partition.
const RestoreDir = "/tmp/restore"

// These are the names of the files in [RestoreDir].
const (
	BackupFile      = "quorate.backup"
	BackupKeyFile   = "backup.key"
	WitnessKeysFile = "keys.json" // Optional. It has the keys of the witnesses that may have made the backup.
	// Optional. It has the current time (RFC 3339), for a machine without a time source.
	ClockFile = "clock.txt"
)

// RestoreLimits is the maximum size of each restore file in bytes. Together, the files do not fill
// /tmp.
var RestoreLimits = map[string]int64{
	BackupFile:      14 << 20,
	BackupKeyFile:   64 << 10,
	WitnessKeysFile: 1 << 20,
	ClockFile:       100,
}
