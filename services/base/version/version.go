// Package version identifies this build and the etcd API version that it implements. The linker
// sets its two variables:
//
//	-ldflags "-X github.com/holdfastdb/holdfast/services/base/version.Holdfast=1.2.3
//	          -X github.com/holdfastdb/holdfast/services/base/version.GitSHA=$(git rev-parse --short HEAD)"
package version

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"sync"
)

// API is the etcd API version that Holdfast implements, as reported by Status and /version.
const API = "3.7.0"

// ClusterAPI is the etcd cluster version: the major and minor version of API, with patch 0.
const ClusterAPI = "3.7.0"

// These variables are set by the linker and never modified at run time.
var (
	// Holdfast is the version of this build.
	Holdfast = "0.11.0-dev"
	// GitSHA is the commit of this build, or empty if the linker did not set it.
	GitSHA = ""
)

// Commit returns the commit of this build: GitSHA if set, otherwise the revision recorded by the go
// command, otherwise "unknown".
func Commit() string {
	if GitSHA != "" {
		return GitSHA
	}
	return recordedCommit()
}

// recordedCommit parses the build information only once, because each health check reports the commit.
var recordedCommit = sync.OnceValue(func() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" {
				return s.Value
			}
		}
	}
	return "unknown"
})

// Text returns the output of --version: the Holdfast version followed by lines like etcd's. Installers
// parse the line "etcd Version".
func Text(program string) string {
	return fmt.Sprintf("%s Version: %s\netcd API Version: %s\nGit SHA: %s\nGo Version: %s\nGo OS/Arch: %s/%s\netcd Version: %s\n",
		program, Holdfast, API, Commit(), runtime.Version(), runtime.GOOS, runtime.GOARCH, API)
}
