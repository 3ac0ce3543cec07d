package config

import (
	"context"
	"maps"
	"net/url"
	"slices"
	"strings"
)

// Cluster maps the names of a cluster's initial members to their peer URLs.
type Cluster map[string][]url.URL

// ParseCluster parses the value of --initial-cluster: name=url[,name=url...], where a name may be
// repeated. The error is of kind failure.Config.
func ParseCluster(text string) (Cluster, error) {
	cluster := Cluster{}
	if strings.Trim(text, ", ") == "" {
		return nil, bad("--initial-cluster is empty: use name=http://host:port for each member, separated by commas")
	}
	for entry := range strings.SplitSeq(text, ",") {
		entry = strings.TrimSpace(entry)
		if entry == "" { // templates often leave a trailing comma
			continue
		}
		name, peer, ok := strings.Cut(entry, "=")
		if !ok || name == "" {
			return nil, bad("--initial-cluster has the invalid entry %q: use name=http://host:port for each member", entry)
		}
		one, err := parseURL(peer)
		if err == nil {
			err = Advertise.check(one)
		}
		if err != nil {
			return nil, bad("--initial-cluster, member %s: %s", name, err)
		}
		cluster[name] = append(cluster[name], one)
	}
	for _, peers := range cluster {
		slices.SortFunc(peers, func(a, b url.URL) int { return strings.Compare(a.String(), b.String()) })
	}
	return cluster, nil
}

// String returns the cluster in the syntax of --initial-cluster, sorted by name.
func (c Cluster) String() string {
	var entries []string
	for _, name := range slices.Sorted(maps.Keys(c)) {
		for _, peer := range c[name] {
			entries = append(entries, name+"="+peer.String())
		}
	}
	return strings.Join(entries, ",")
}

// Strings returns the sorted peer URLs of the named member.
func (c Cluster) Strings(name string) []string {
	var urls []string
	for _, peer := range c[name] {
		urls = append(urls, peer.String())
	}
	return urls
}

// PeerURLs returns the sorted peer URLs of all members other than except.
func (c Cluster) PeerURLs(except string) []string {
	var urls []string
	for name := range c {
		if name != except {
			urls = append(urls, c.Strings(name)...)
		}
	}
	slices.Sort(urls)
	return urls
}

// CheckNew performs etcd's checks for a member that bootstraps a cluster: the member is listed, its
// advertised peer URLs match the listed ones (see SameURLs), and no two members share a URL. The
// error is of kind failure.Config.
func (c Cluster) CheckNew(name string, advertised *URLs) error {
	return c.CheckNewContext(context.Background(), name, advertised)
}

// CheckNewContext is CheckNew with a context that can cancel its host name lookups.
func (c Cluster) CheckNewContext(ctx context.Context, name string, advertised *URLs) error {
	if err := c.CheckExisting(name); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	if peer, err := unmatched(ctx, c.Strings(name), advertised.Strings()); peer != "" {
		return bad("--initial-cluster has %s=%s, which is not in --initial-advertise-peer-urls=%s: the two must match%s",
			name, peer, advertised, because(err))
	}
	if peer, err := unmatched(ctx, advertised.Strings(), c.Strings(name)); peer != "" {
		return bad("--initial-advertise-peer-urls has %s, which --initial-cluster does not list for %s: the two must match%s",
			peer, name, because(err))
	}
	return nil
}

func because(err error) string {
	if err == nil {
		return ""
	}
	return " (" + flatten(err.Error()) + ")"
}

// CheckExisting performs the checks for a member that joins a running cluster: the member is
// listed, and no two members share a URL. The error is of kind failure.Config.
func (c Cluster) CheckExisting(name string) error {
	if _, ok := c[name]; !ok {
		return bad("--initial-cluster (%s) has no member named %q: add %s=http://host:port or set --name to one of its names",
			c, name, name)
	}
	owner := map[string]string{}
	for _, member := range slices.Sorted(maps.Keys(c)) {
		for _, peer := range c[member] {
			if other, ok := owner[peer.String()]; ok {
				return bad("--initial-cluster assigns %s to both %s and %s: peer URLs must be unique",
					peer.String(), other, member)
			}
			owner[peer.String()] = member
		}
	}
	return nil
}
