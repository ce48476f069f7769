//go:build linux

package pid1

import (
	"os"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/image/fatrepair"
)

// partialVersionFile is the name of a version while it is being written to the boot partition.
const (
	partialVersionFile      = "new.tmp"
	partialVersionShortName = "NEW     TMP" // This is the same name in a FAT directory entry.
)

// cleanBootPartition removes the remains of a version that was being written during a power
// failure. It unmounts the boot partition for that: if such a file were removed normally, Linux
// would consider the file system damaged and stop writing to it. If the partition cannot be
// unmounted, the function only logs that.
func cleanBootPartition() error {
	bootWriteMu.Lock()
	defer bootWriteMu.Unlock()
	device := findPartition(bootPartitionName)
	if err := unix.Unmount(bootDir, 0); err != nil {
		logf("continuing without a file system check of the boot partition. The check cannot get exclusive "+
			"access to the partition: %v", err)
		return nil
	}
	repairBootFilesystem(device)
	return mountBoot(device)
}

// repairBootFilesystem frees the space of a partly written version on the unmounted FAT partition,
// and logs the outcome.
func repairBootFilesystem(device string) {
	f, err := os.OpenFile(device, os.O_RDWR, 0)
	if err != nil {
		logf("continuing without a file system check of the boot partition. The check cannot get exclusive "+
			"access to the partition: %v", err)
		return
	}
	defer f.Close()
	freed, err := fatrepair.Repair(f, partialVersionShortName)
	if err != nil {
		logf("cannot check or repair the boot partition, which may be damaged. The upgrade continues, but may fail. "+
			"Check the partition on another computer with fsck.vfat. Cause: %v", err)
	} else if freed > 0 {
		logf("removed %d MB left over from an upgrade that was interrupted by a power loss", (freed+1e6-1)/1e6)
	}
}
