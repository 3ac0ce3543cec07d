package host

import (
	"cmp"
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// This file creates temporary files that have no name. The system frees such a file when its
// process ends, however that happens, so keys and decrypted backups never stay behind on disk.

// TempDir returns TMPDIR or /tmp. Holdfast's images have neither, so there it returns the working directory, which
// is their volume.
func TempDir() string { return tempDir(os.TempDir()) }

func tempDir(system string) string {
	if _, err := os.Stat(system); errors.Is(err, os.ErrNotExist) && os.Getenv("TMPDIR") == "" {
		return "."
	}
	return system
}

// CreateScratch returns a new file in dir, or in [TempDir] if dir is empty. Closing
// the file frees it. Its Name cannot be opened; see [DuplicateScratch].
func CreateScratch(dir string) (*os.File, error) {
	dir = cmp.Or(dir, TempDir())
	if file, err := createUnnamed(dir); err == nil {
		return file, nil
	}
	// On other systems and file systems the file has a name for a moment, while it is empty.
	file, err := os.CreateTemp(dir, "holdfast-*.tmp")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(file.Name()); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

// DuplicateScratch returns a replacement for os.OpenFile that ignores its arguments and returns a new
// descriptor of file. It is for libraries that open and close a file themselves, such as bbolt.
func DuplicateScratch(file *os.File) func(string, int, os.FileMode) (*os.File, error) {
	return func(string, int, os.FileMode) (*os.File, error) {
		descriptor, err := unix.FcntlInt(file.Fd(), unix.F_DUPFD_CLOEXEC, 0)
		if err != nil {
			return nil, err
		}
		return os.NewFile(uintptr(descriptor), file.Name()), nil
	}
}
