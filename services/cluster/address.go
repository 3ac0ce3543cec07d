package cluster

import (
	"cmp"
	"slices"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// ServiceAddress returns where to dial the service that announces the run and the address. A service in a
// member's process is dialled wherever that member answers, because the member may have moved or have several URLs.
func (s *State) ServiceAddress(run uint64, announced string) string {
	for a := range s.services {
		if a.GetRun() == run && a.GetAddress() == announced && a.GetMemberId() != 0 {
			return cmp.Or(s.Member(a.GetMemberId()).Address, announced)
		}
	}
	return announced
}

// withAlternatives returns an address, followed by the other addresses of the service that announces it.
func (s *State) withAlternatives(address string) []string {
	for a := range s.services {
		if a.GetAddress() == address && len(a.GetOtherAddresses()) > 0 {
			return slices.Concat([]string{address}, a.GetOtherAddresses())
		}
	}
	return []string{address}
}

// services yields each announcement in each report.
func (s *State) services(yield func(*consensusv1.Announcement) bool) {
	for _, report := range s.Reports {
		for _, a := range report.GetServices() {
			if !yield(a) {
				return
			}
		}
	}
}

// candidates returns the endpoint at which a member is connected, or all at which it may run if it is not connected.
func (s *State) candidates(m *consensusv1.Member) []Endpoint {
	var listed []Endpoint
	for _, url := range slices.Concat(m.GetPeerUrls(), s.unlistedURLs(m.GetId())) {
		listed = appendNew(listed, dialEndpoint(url))
	}
	slices.SortStableFunc(listed, s.compare)
	// A configured endpoint may be an alias of the member, and an endpoint that was joined before the
	// member's URLs changed stays in use until it fails.
	known := slices.Concat(s.configured, listed, s.Endpoints)
	if s.ownID != 0 && m.GetId() == s.ownID {
		return []Endpoint{s.find(known, s.own)}
	}
	for _, e := range known {
		if report := s.Reports[e.Address]; report != nil && report.GetMemberId() == m.GetId() {
			return []Endpoint{e}
		}
	}
	return listed
}

// unlistedURLs returns the URLs of a member that any node knows and the member list lacks.
func (s *State) unlistedURLs(id uint64) (urls []string) {
	for _, report := range s.Reports {
		for _, m := range report.GetMembers() {
			if m.GetId() == id {
				urls = append(urls, m.GetUnlistedUrls()...)
			}
		}
	}
	slices.Sort(urls)
	return urls
}

// taken reports whether another of the listed members than id answers at an endpoint.
func (s *State) taken(e Endpoint, id uint64) bool {
	holder := s.Reports[e.Address].GetMemberId()
	return holder != id && slices.ContainsFunc(s.list.GetMembers(), func(m *consensusv1.Member) bool { return m.GetId() == holder })
}
