package host

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

func createUnnamed(dir string) (*os.File, error) {
	return os.OpenFile(dir, os.O_RDWR|unix.O_TMPFILE, 0o600)
}

// LinkScratch gives a file of [CreateScratch] a name. It fails if the name is taken, or if the system or the file
// system cannot do that.
func LinkScratch(file *os.File, path string) error {
	self := fmt.Sprint("/proc/self/fd/", file.Fd())
	return unix.Linkat(unix.AT_FDCWD, self, unix.AT_FDCWD, path, unix.AT_SYMLINK_FOLLOW)
}
