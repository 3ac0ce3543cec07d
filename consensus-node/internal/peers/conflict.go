package peers

import (
	"cmp"
	"context"
	"fmt"
	"time"

	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/base/failure"
)

// DescribeConflict returns what an operator needs to choose between this member's generation and that of the member at url.
func DescribeConflict(url string, theirs, own *peerv1.InspectResponse) string {
	text, newer := describeSides(url, theirs, own)+". ", own
	if pending(theirs) || !pending(own) && theirs.GetGeneration() > own.GetGeneration() {
		newer = theirs
	}
	if newer.GetOrigin() == peerv1.Origin_ORIGIN_EMPTY {
		text += "If the later side started without its volumes, stop it and start it with them. "
	}
	return text + "Keep the data of both sides until you know which is wanted; then stop the other side's members, move their " +
		"data directories away, and have them join with an --initial-cluster that lists the wanted side " +
		"(after member add --learner, for a learner that you had added). If that member is unrelated, correct --initial-cluster"
}

// pending reports whether a member was restored and has not had a leader since.
func pending(r *peerv1.InspectResponse) bool { return r.Predecessor != nil && r.GetGeneration() == 0 }

func describeSides(url string, theirs, own *peerv1.InspectResponse) string {
	return fmt.Sprintf("the member at %s belongs to another generation: there, %s; here, %s", url, describeGeneration(theirs), describeGeneration(own))
}

func describeGeneration(r *peerv1.InspectResponse) string {
	text := fmt.Sprintf("cluster %016x ", r.GetClusterId()) + cmp.Or(map[peerv1.Origin]string{
		peerv1.Origin_ORIGIN_EMPTY:    "started empty",
		peerv1.Origin_ORIGIN_RESTORED: "was restored",
		peerv1.Origin_ORIGIN_FORCED:   "was recreated with --force-new-cluster",
	}[r.GetOrigin()], "began")
	if r.GetClusterId() == 0 {
		text = "the generation began"
	}
	if pending(r) {
		text += ", has had no leader since"
	} else if r.GetGeneration() == 0 {
		text += " at an unknown time"
	} else {
		text += " at " + time.Unix(0, int64(r.GetGeneration())).UTC().Format(time.RFC3339)
	}
	if r.GetRevision() == 0 {
		return text
	}
	return fmt.Sprintf("%s and is at revision %d", text, r.GetRevision())
}

// ExplainRemoval returns the error for a member that --force-new-cluster has removed, whose data may be ahead of the new
// generation. For any other member it returns nil.
func (k *MembershipReconciler) ExplainRemoval(ctx context.Context) error {
	t, own := k.Tracker, k.Describe()
	urls := PeerURLs(t.Views.Members().Members(), own.GetMemberId())
	reports := t.Client.Inspect(ctx, urls)
	for _, url := range urls {
		if theirs := reports[url].InspectResponse; theirs.GetClusterId() == own.GetClusterId() && otherGeneration(own, theirs) {
			return failure.New(failure.Removed, fmt.Sprintf("member %x was removed from the cluster, and %s. Its data in %s may have writes that the "+
				"cluster lacks: keep that directory, and add the member again with an empty one", own.GetMemberId(), describeSides(url, theirs, own), t.Dir.Path))
		}
	}
	return nil
}
