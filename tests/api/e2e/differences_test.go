package e2e

// What Holdfast answers otherwise than the etcd beside it, all in one place. Everything else must be the same.

// version returns the version in Status and /version: the API version for Holdfast, the release for
// etcd.
func (s *system) version() string {
	if s.oracle {
		return "3.7.5"
	}
	return "3.7.0"
}

// clusterVersion is the version of the API that all members speak, in /version.
const clusterVersion = "3.7.0"

// implemented reports whether the system must have the features that Holdfast still lacks.
func (s *system) implemented() bool { return s.oracle }

// ownMetrics are there in Holdfast alone.
func (s *system) ownMetrics() []string {
	if s.oracle {
		return nil
	}
	return []string{"holdfast_build_info"}
}

// sortsWholeStream reports whether a RangeStream with a sort target and no order returns what Range
// returns. etcd sorts each chunk separately and resumes after its last key, so keys repeat or are lost.
func (s *system) sortsWholeStream() bool { return !s.oracle }

// writesWhatItRefuses: where etcd's apply is the first to see that the quota is used up, it writes the put and answers that there is no
// space. Holdfast decides before the proposal alone.
func (s *system) writesWhatItRefuses() bool { return s.oracle }
