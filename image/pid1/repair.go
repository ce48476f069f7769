//go:build linux

package pid1

import (
	"os"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/image/fatrepair"
)

// unfinished is a version that is being written to the boot partition.
const (
	unfinished      = "new.tmp"
	unfinishedShort = "NEW     TMP" // as FAT has it
)

// tidyBoot removes what is left of a version that was being written when the power was
// cut. The partition is not mounted meanwhile. Linux would take such a file for damage
// as soon as it is removed, and write no more.
func tidyBoot() error {
	writing.Lock()
	defer writing.Unlock()
	device := partition(bootName)
	if err := unix.Unmount(bootDir, 0); err != nil {
		say("the boot partition is not checked for damage, because it cannot be accessed exclusively: %v", err)
		return nil
	}
	repairBoot(device)
	return mountBoot(device)
}

func repairBoot(device string) {
	f, err := os.OpenFile(device, os.O_RDWR, 0)
	if err != nil {
		say("the boot partition is not checked for damage, because it cannot be accessed exclusively: %v", err)
		return
	}
	defer f.Close()
	freed, err := fatrepair.Repair(f, unfinishedShort)
	if err != nil {
		say("the boot partition is damaged, so the new version may not fit. Check it on another computer with fsck.vfat. Cause: %v", err)
	} else if freed > 0 {
		say("removed %d MB left over from an upgrade that was interrupted by a power loss", (freed+1e6-1)/1e6)
	}
}
