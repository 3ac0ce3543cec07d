package bootstrap

import (
	"context"
	"slices"

	"github.com/holdfastdb/holdfast/services/config"
)

// defaultPeerURL replaces the default of PeerURLs with RoutedURL. Unlike etcd, it keeps the default where the data
// or --initial-cluster needs it, because the URL determines the member's ID.
func (f *Flags) defaultPeerURL(ctx context.Context) error {
	standard, routed := []string{DefaultPeerURL}, f.RoutedURL
	if routed == "" || !slices.Equal(f.PeerURLs.Strings(), standard) {
		return nil
	}
	use := !f.Dir.HasMember() || f.Auto.Unusable != nil
	if listed := f.cluster().Strings(f.Name); len(listed) > 0 {
		use = config.SameURLs(ctx, listed, []string{routed}) || use && !config.SameURLs(ctx, listed, standard)
	} else if !use && f.Dir.HasLog() && (discovery{Flags: f}).databaseEmpty() { // the first start may have been cut short
		first := *f
		first.Cluster = f.Name + "=" + routed
		alone, err := first.Member()
		use = err == nil && alone.Initial[0].ID == f.Dir.MemberID()
	}
	if !use {
		return nil
	}
	return f.PeerURLs.Set(routed)
}
