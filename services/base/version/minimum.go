package version

import (
	"cmp"
	"fmt"
	"regexp"
)

// Minimum is the oldest release whose processes may run in one cluster with this build.
const Minimum = "0.10"

// beforeMinimum matches the versions of the releases before Minimum, with or without a tag's "v". It also matches the
// empty version, because their nodes name none.
var beforeMinimum = regexp.MustCompile(`^(v?0\.[0-9]\.|$)`)

// CheckPeer returns an error that says how to upgrade if another process of the cluster, whose Holdfast version is
// theirs, is older than Minimum. A development build counts as the release that it leads to. A build with a
// version of the packager's choice, such as "nightly", is accepted.
func CheckPeer(theirs string) error {
	if !beforeMinimum.MatchString(theirs) {
		return nil
	}
	return fmt.Errorf("Holdfast %s cannot run in one cluster with %s: "+ //nolint:staticcheck // a proper name
		"stop all processes and upgrade them together, or upgrade them all to %s first",
		cmp.Or(theirs, "0.9 or earlier"), Holdfast, Minimum)
}
