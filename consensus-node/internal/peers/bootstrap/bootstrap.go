// Package bootstrap determines which member this process is and where its peers are. [Discover]
// does that before the node opens the data directory, by reading the directory itself and asking
// the other members. It handles three cases:
//
//   - First start of a new cluster. The process computes its member ID from the flags. It must not
//     start empty under an ID that has run before or was removed, so it asks the members of
//     --initial-cluster about that ID for at most 2 s. If none answers, the process starts, and
//     peers.FounderCheck asks each of them before it exchanges Raft messages with that member.
//     If one of them belongs to another cluster, the operator may be replacing that cluster one
//     member at a time, so the process waits for it to stop. That cannot be the case if either
//     cluster has only one member, and the start then fails. --initial-cluster may not list the
//     members that know this one, so a process with an explicit peer URL first listens there for
//     1.5 s, and asks those that dial it too. It does not begin a cluster of one if any does.
//   - Join, which is --initial-cluster-state existing while no log entry has been applied. The
//     process asks the cluster for its member list, for at most 10 s. The list must match the
//     flags.
//   - Restart. The stored member list takes precedence over the flags. If another process already
//     runs as this member, the data is a copy and the start fails. A process that starts at a
//     new peer URL may be a copy too, so it waits until it knows that the original no longer runs
//     at the URLs in the member list. ../DESIGN.md has the rules.
//
// The time limits are the defaults; they grow with the election timeout (see package timing).
//
// With --auto-membership, the first two cases do not apply. A process whose directory is empty, or
// whose member is removed or damaged, has no usable data. It waits, without a time limit, until
// package automember decides that it may bootstrap a cluster or the leader has added it. Meanwhile
// it answers the other processes on its peer URLs.
//
// Until the member has applied an entry, DNS or a discovery service may supply --initial-cluster;
// see package initialcluster.
//
// Errors are one line each, of kind failure.Config.
package bootstrap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir"
	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	"github.com/holdfastdb/holdfast/consensus-node/internal/peers/initialcluster"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/config"
)

// Flag defaults, the same as etcd's.
const (
	DefaultName    = "default"
	DefaultPeerURL = "http://localhost:2380"
	DefaultCluster = DefaultName + "=" + DefaultPeerURL
	DefaultToken   = "etcd-cluster"
)

// Flags are the flags that identify a member.
type Flags struct {
	Name     string
	Dir      datadir.Dir
	PeerURLs *config.URLs // --initial-advertise-peer-urls
	Cluster  string       // --initial-cluster
	Token    string       // --initial-cluster-token
	Existing bool         // --initial-cluster-state existing
	Force    bool         // --force-new-cluster
	Listed   bool         // the operator has set --initial-cluster
	Listen   bool         // --listen-before-bootstrap, unless the peer URL is that of the default route
	Election time.Duration
	// RoutedURL, if set, may replace the default of PeerURLs; see config.RoutedURL.
	RoutedURL string
	// Discovery selects a source of the initial members other than Cluster.
	Discovery initialcluster.Config
	Auto      Auto
}

// Finish fills in the default data directory and cluster, and checks that the flags agree. It may
// resolve host names.
func (f *Flags) Finish(ctx context.Context) error {
	if f.Name == "" {
		return refuse("--name is empty: give this member a name")
	}
	if f.Dir.Path == "" {
		f.Dir = f.Dir.Default(f.Name)
	}
	if err := f.checkDiscovery(); err != nil {
		return err
	}
	if err := f.defaultPeerURL(ctx); err != nil {
		return err
	}
	unlisted := f.Cluster == "" || f.Auto.Replica && !strings.Contains(","+f.Cluster, ","+f.Name+"=") // a replica may have the voters' list
	if urls := f.PeerURLs.Strings(); unlisted && len(urls) > 0 {
		f.Cluster = strings.TrimPrefix(f.Cluster+","+f.Name+"="+strings.Join(urls, ","+f.Name+"="), ",")
	}
	cluster, err := config.ParseCluster(f.Cluster)
	if err != nil || f.Dir.HasMember() || f.Discovery.Enabled() { // on a restart the flag only says where others may be found
		return err
	}
	return f.checkListed(ctx, cluster)
}

// checkListed checks this member's entry in the initial cluster.
func (f *Flags) checkListed(ctx context.Context, cluster config.Cluster) error {
	if f.Existing {
		return cluster.CheckExisting(f.Name)
	}
	if err := cluster.CheckNewContext(ctx, f.Name, f.PeerURLs); err != nil {
		return err
	}
	// --initial-cluster and --initial-advertise-peer-urls may write the same address differently. Use the
	// form in --initial-cluster, which the member list will have.
	return f.PeerURLs.Set(strings.Join(cluster.Strings(f.Name), ","))
}

// cluster returns the parsed Cluster, which Finish or findCluster has checked.
func (f *Flags) cluster() config.Cluster {
	cluster, _ := config.ParseCluster(f.Cluster)
	return cluster
}

// Member returns the member that the flags describe.
func (f *Flags) Member() (datadir.Member, error) {
	cluster, err := config.ParseCluster(f.Cluster)
	if err != nil {
		return datadir.Member{}, err
	}
	urls := map[string][]string{}
	for name := range cluster {
		urls[name] = cluster.Strings(name)
	}
	initial, err := member.Initial(cmp.Or(f.Discovery.Token, f.Token), urls)
	if err != nil {
		return datadir.Member{}, failure.Wrap(failure.Config, "--initial-cluster is not a valid cluster", err)
	}
	return datadir.Member{Name: f.Name, Initial: initial, Existing: f.Existing, Unnamed: f.Discovery.Domain != ""}, nil
}

// Result is what Discover learned. The zero value means that the member uses only its flags.
type Result struct {
	// PeerURLs, if set, replace --initial-advertise-peer-urls.
	PeerURLs []string
	// FlagURLs are those of --initial-advertise-peer-urls if, on a restart, they differ from the stored
	// member list. The member may have moved to them without "etcdctl member update".
	FlagURLs []string
	// Moved is set if the URLs in the member list do not lead to this process, which runs at those of the flag.
	Moved bool
	// Others are the peer URLs of the other members in the stored member list.
	Others []string
	// Joined is the reply of the cluster to join.
	Joined *datadir.Joined
	// JoinState is set if --auto-membership created the member.
	JoinState datadir.JoinState
}

// discovery is one call of Discover.
type discovery struct {
	*Flags
	client peers.Client
	log    *slog.Logger
}

// Discover reads the data directory and queries the other members. It writes only for --auto-membership, to record
// the members that have dialled an empty process, and to convert a directory that etcdutl restored.
// With discovery it sets flags.Cluster. Call it before binding the peer
// address, so that members that start together get "connection refused" from each other instead of waiting
// for each other's replies.
func Discover(ctx context.Context, flags *Flags, client peers.Client, log *slog.Logger) (Result, error) {
	if err := flags.Dir.ConvertRestored(ctx, log); err != nil {
		return Result{}, err
	}
	if err := flags.Dir.Check(flags.Name); err != nil {
		return Result{}, err
	}
	warnIfShared(flags.Dir.Path, log)
	d, fresh := discovery{Flags: flags, client: client, log: log}, !flags.Dir.HasLog()
	if flags.Discovery.V2URL != "" {
		log.Warn("--discovery is ignored: there is no v2 discovery, and this member does not need it")
	}
	if flags.Discovery.Enabled() && (fresh || flags.Auto.Unusable != nil || d.databaseEmpty()) {
		if err := d.findCluster(ctx); err != nil {
			return Result{}, err
		}
	}
	if fresh || d.databaseEmpty() {
		peers.LookUp(ctx, flags.cluster().PeerURLs(flags.Name))
	}
	switch {
	case flags.Auto.Enabled:
		return d.automatic(ctx)
	case flags.Existing && (fresh || d.databaseEmpty()):
		return d.join(ctx, fresh)
	case fresh:
		return d.firstStart(ctx)
	}
	return d.restart(ctx)
}

// warnIfShared warns, as etcd does, about an existing data directory that other users can access. It accepts the
// group of a setgid directory: the kubelet sets that mode for a pod's fsGroup at each mount, so chmod would not last.
func warnIfShared(dir string, log *slog.Logger) {
	info, err := os.Stat(dir)
	if err != nil {
		return
	}
	const group, others = 0o070, 0o007
	if mode := info.Mode(); mode&others != 0 || mode&group != 0 && mode&fs.ModeSetgid == 0 {
		log.Warn("other users can access the data directory: run chmod 700 on it", "path", dir, "mode", info.Mode().Perm().String())
	}
}

// databaseEmpty reports whether nothing was applied yet. Read errors are left to datadir.Open.
func (d discovery) databaseEmpty() bool {
	meta, err := store.ReadMeta(d.Dir.DatabasePath())
	return errors.Is(err, fs.ErrNotExist) || err == nil && meta.Index == 0
}

func refuse(format string, args ...any) error {
	return failure.New(failure.Config, fmt.Sprintf(format, args...))
}
