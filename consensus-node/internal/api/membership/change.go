package membership

import (
	"net/url"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/config"
)

// Change is a requested change of the member list.
type Change struct {
	kind    member.Kind
	context *journalv1.MemberContext
}

// Add returns the change that adds a member, with a new ID.
func Add(request *pb.MemberAddRequest) (*Change, error) {
	urls, err := checkPeerURLs(request.GetPeerURLs())
	slices.Sort(urls)
	return &Change{member.Add, &journalv1.MemberContext{
		MemberId: member.NewID(urls, host.Now().Unix()), PeerUrls: urls, Learner: request.GetIsLearner(),
	}}, err
}

// Update returns the change that replaces a member's peer URLs. etcd does not validate them, and its
// members then exit on URLs that they cannot use.
func Update(request *pb.MemberUpdateRequest) (*Change, error) {
	urls, err := checkPeerURLs(request.GetPeerURLs())
	return &Change{member.Update, &journalv1.MemberContext{MemberId: request.GetID(), PeerUrls: urls}}, err
}

// Remove returns the change that removes a member.
func Remove(request *pb.MemberRemoveRequest) (*Change, error) {
	return &Change{member.Remove, &journalv1.MemberContext{MemberId: request.GetID()}}, nil
}

// Promote returns the change that makes a learner a voter.
func Promote(request *pb.MemberPromoteRequest) (*Change, error) {
	return &Change{member.Promote, &journalv1.MemberContext{MemberId: request.GetID()}}, nil
}

// checkPeerURLs validates URLs by the rules of a member's own flags, and returns them trimmed.
func checkPeerURLs(texts []string) ([]string, error) {
	if len(texts) == 0 {
		return nil, rpctypes.ErrGRPCMemberBadURLs
	}
	urls := make([]string, 0, len(texts))
	for _, text := range texts {
		u, err := url.Parse(strings.TrimSpace(text))
		if err != nil {
			return nil, rpctypes.ErrGRPCMemberBadURLs
		}
		// etcd accepts more URLs than this. A member could not start with such a URL, and without that member
		// the cluster might lack the quorum to remove it again.
		if advertised := config.NewURLs(config.Advertise); advertised.Set(u.String()) != nil || len(advertised.List()) != 1 { // an empty string yields no URL
			return nil, rpctypes.ErrGRPCMemberBadURLs
		}
		urls = append(urls, u.String())
	}
	return urls, nil
}
