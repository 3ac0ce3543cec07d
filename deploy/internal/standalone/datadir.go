package standalone

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/services/base/failure"
)

const (
	// imageMarker exists only in the etcd image; see deploy/images/etcd-root.sh.
	imageMarker = "/etc/holdfast-etcd-image"
	// imageWorkDir is the working directory of that image and of etcd's. The images of Holdfast 0.7 and of older
	// etcd releases worked in the root directory, so users have also mounted volumes for relative paths there.
	imageWorkDir = "/var/lib/etcd"
	// bitnamiData is the data directory of Bitnami's image, whose users mount a volume at its parent.
	bitnamiData = "/bitnami/etcd/data"
)

// RunsAsEtcd reports whether the program was started under the name etcd.
func RunsAsEtcd() bool { return filepath.Base(os.Args[0]) == "etcd" }

// inImage reports whether the process was started in the etcd image, with that image's working directory.
var inImage = sync.OnceValue(func() bool {
	dir, err := os.Getwd()
	return err == nil && dir == imageWorkDir && exists(imageMarker)
})

// workDirMounted reports whether the image's working directory is on a volume.
var workDirMounted = sync.OnceValue(func() bool {
	mounts, _ := os.ReadFile("/proc/self/mounts") // without the list, no volume is known
	return isMounted(imageWorkDir, string(mounts))
})

// isMounted reports whether a list in the format of fstab has a mount at dir or above it, other than the root.
func isMounted(dir, mounts string) bool {
	for line := range strings.Lines(mounts) {
		if fields := strings.Fields(line); len(fields) > 1 && strings.HasPrefix(dir+"/", fields[1]+"/") {
			return true
		}
	}
	return false
}

// exists reports whether there may be a file at path. A path that cannot be checked counts, so that the error is
// reported when the file is opened.
func exists(path string) bool {
	_, err := os.Stat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// onlyInRoot reports whether a relative path begins with a name that exists in the root directory, and not in the
// image's working directory. The user has then mounted something for it. If the working directory is on a volume,
// only the whole path counts.
func onlyInRoot(path string) bool {
	if path == "" || filepath.IsAbs(path) {
		return false
	}
	top, _, _ := strings.Cut(filepath.Join("/", path)[1:], "/")
	if workDirMounted() {
		top = path
	}
	return exists("/"+top) && !exists(filepath.Join(imageWorkDir, top))
}

// ReadConfigFile wraps read so that, in the etcd image, a relative path also finds a file below the root directory.
func ReadConfigFile(read func(string) ([]byte, error)) func(string) ([]byte, error) {
	return func(path string) ([]byte, error) {
		if inImage() && onlyInRoot(path) {
			path = filepath.Join("/", path)
		}
		return read(path)
	}
}

// chooseDataDir selects etcd's default data directory under the name etcd, and finds the user's volume in the etcd
// image. Otherwise it leaves the choice to the node.
func (s *settings) chooseDataDir() error {
	paths := []string{s.node.DataDir}
	if s.node.DataDir == "" {
		paths = []string{s.node.Name + ".etcd", s.node.Name + ".holdfast"}
	}
	switch {
	case s.embedded:
	case inImage():
		return s.chooseInImage(paths)
	case RunsAsEtcd():
		s.node.DataDir, s.ignoredDataDirs = chooseAmong(paths, exists)
	}
	return nil
}

// chooseInImage looks for relative paths below the root directory too. If the set-up was written for that working
// directory, the process changes to it, so that all relative paths keep their meaning.
func (s *settings) chooseInImage(paths []string) error {
	candidates := paths
	if !filepath.IsAbs(paths[0]) {
		candidates = slices.Concat(below(imageWorkDir, paths), below("/", paths))
	}
	if s.node.DataDir == "" {
		candidates = append(candidates, bitnamiData)
	}
	s.node.DataDir, s.ignoredDataDirs = chooseAmong(candidates, onVolume(imageWorkDir, workDirMounted()))

	forRoot := !filepath.IsAbs(paths[0]) && slices.Contains(below("/", paths), s.node.DataDir)
	s.flags.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Name == "wal-dir" || strings.HasSuffix(f.Name, "-file") {
			forRoot = forRoot || onlyInRoot(f.Value.String())
		}
	})
	if !forRoot {
		return nil
	}
	if err := os.Chdir("/"); err != nil {
		return failure.Wrap(failure.Config, "cannot change to the root directory", err)
	}
	return nil
}

// onVolume returns a function that reports whether the user has mounted a volume for a path. mounted means that
// workDir is on one.
func onVolume(workDir string, mounted bool) func(string) bool {
	return func(path string) bool {
		if mounted {
			return strings.HasPrefix(path+"/", workDir+"/")
		}
		parent := filepath.Dir(path)
		return exists(path) || parent != "/" && parent != workDir && exists(parent)
	}
}

func below(dir string, paths []string) (joined []string) {
	for _, path := range paths {
		joined = append(joined, filepath.Join(dir, path))
	}
	return joined
}

// chooseAmong returns the candidate that has a member's data, or else the first that is prepared for it, or else
// the first. ignored are the other candidates that have data.
func chooseAmong(candidates []string, prepared func(string) bool) (chosen string, ignored []string) {
	var filled []string
	for _, path := range candidates {
		if exists(filepath.Join(path, "member")) {
			filled = append(filled, path)
		}
	}
	if len(filled) == 0 {
		return candidates[max(0, slices.IndexFunc(candidates, prepared))], nil
	}
	// NAME.holdfast is the one that 0.7 opened, and the usual target when NAME.etcd is converted into a copy.
	preferred := slices.DeleteFunc(slices.Clone(filled), func(path string) bool { return !hasOwnName(path) })
	if len(preferred) == 0 {
		preferred = filled
	}
	chosen = slices.MaxFunc(preferred, func(a, b string) int { return lastWritten(a).Compare(lastWritten(b)) })
	return chosen, slices.DeleteFunc(filled, func(path string) bool { return path == chosen })
}

// checkIgnored returns an error unless the chosen data directory has evidently succeeded the ignored one: it was
// written later, and either a member has run in it, or it is NAME.holdfast and the other has only etcd's data.
// That is so wherever 0.7 has served beside another directory.
func checkIgnored(chosen, ignored string) error {
	succeeds := hasRun(chosen) || hasOwnName(chosen) && !hasRun(ignored)
	if succeeds && !lastWritten(ignored).After(lastWritten(chosen)) {
		return nil
	}
	return failure.New(failure.Config, fmt.Sprintf(
		"both %s and %s have data: set --data-dir to the full path of the one to use, or move the other away",
		chosen, ignored))
}

func hasOwnName(dir string) bool { return filepath.Ext(dir) == ".holdfast" }

// hasRun reports whether a Holdfast member has started in a data directory.
func hasRun(dir string) bool { return exists(filepath.Join(dir, "member", "token")) }

// lastWritten returns when the database of a data directory last changed, or the zero time if that is unknown.
func lastWritten(dir string) time.Time {
	info, err := os.Stat(filepath.Join(dir, "member", "snap", "db"))
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}
