package initialcluster

import (
	"context"
	"errors"
	"log/slog"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/observe/logging"
)

const (
	// registryPrefix is followed by TOKEN/_config/size and TOKEN/members/ID.
	registryPrefix = "/_etcd/registry"
	pollInterval   = 200 * time.Millisecond
	retryInterval  = 2 * time.Second
)

// registration is one member's session with the discovery service.
type registration struct {
	*Config
	client           *clientv3.Client
	sizeKey, members string
	key, entry       string
	log              *slog.Logger
}

// FromService registers the member with the discovery service, waits until the cluster has its
// configured size, and returns the members in the syntax of --initial-cluster. entry describes the
// member in that syntax. Registering again has no effect. Connection errors are retried until ctx ends.
func (c *Config) FromService(ctx context.Context, id uint64, entry string, log *slog.Logger) (string, error) {
	settings, err := c.clientSettings(ctx)
	if err != nil {
		return "", err
	}
	root := path.Join(registryPrefix, c.Token)
	r := &registration{Config: c, sizeKey: root + "/_config/size", members: root + "/members/", entry: entry, log: log}
	r.key = r.members + strconv.FormatUint(id, 16)
	for {
		cluster, err := r.attempt(ctx, settings)
		switch {
		case err == nil || failure.Is(err, failure.Config):
			return cluster, err
		case errors.Is(err, rpctypes.ErrAuthFailed), errors.Is(err, rpctypes.ErrUserEmpty), errors.Is(err, rpctypes.ErrPermissionDenied):
			return "", refuse("the discovery service refused this member (%s): fix --discovery-user and --discovery-password", err)
		case ctx.Err() == nil:
			log.Warn("request to the discovery service failed; retrying", "endpoints", config.Redact(c.Endpoints), "error", err)
		}
		if err := clock.Pause(ctx, retryInterval); err != nil {
			return "", err
		}
	}
}

func (c *Config) clientSettings(ctx context.Context) (*clientv3.Config, error) {
	s, endpoints := c.connection, strings.Split(strings.ReplaceAll(c.Endpoints, " ", ""), ",")
	if s.password == "" {
		s.user, s.password, _ = strings.Cut(s.user, ":")
	}
	switch {
	case slices.Contains(endpoints, ""):
		return nil, refuse("--discovery-endpoints has an empty entry")
	case (s.user == "") != (s.password == ""):
		return nil, refuse("--discovery-user and --discovery-password must be set together")
	case s.requestTimeout <= 0:
		return nil, refuse("--discovery-request-timeout is %s: it must be more than 0", s.requestTimeout)
	}
	settings, err := clientv3.NewClientConfig(&clientv3.ConfigSpec{
		Endpoints: endpoints, DialTimeout: s.dialTimeout, KeepAliveTime: s.keepaliveTime, KeepAliveTimeout: s.keepaliveTimeout,
		Secure: &clientv3.SecureConfig{Cert: s.certFile, Key: s.keyFile, Cacert: s.caFile, InsecureTransport: s.plaintext, InsecureSkipVerify: s.skipVerify},
		Auth:   &clientv3.AuthConfig{Username: s.user, Password: s.password},
	}, zap.NewNop())
	if err != nil {
		return nil, failure.Wrap(failure.Config, "--discovery-cert, --discovery-key or --discovery-cacert cannot be used", err)
	}
	settings.Context, settings.Logger = ctx, zap.NewNop()
	return settings, nil
}

// attempt connects, registers and polls until the cluster is complete or a request fails.
func (r *registration) attempt(ctx context.Context, settings *clientv3.Config) (_ string, err error) {
	if r.client, err = clientv3.New(*settings); err != nil {
		return "", err
	}
	defer func() { _ = r.client.Close() }() // all writes were acknowledged
	for reported := 0; ; {
		size, members, err := r.read(ctx)
		if err != nil {
			return "", err
		}
		registered := slices.ContainsFunc(members, func(kv *mvccpb.KeyValue) bool { return string(kv.Key) == r.key })
		switch {
		case len(members) == size && registered:
			return joinEntries(members)
		case len(members) == size:
			return "", refuse("the cluster of --discovery-token already has its %d members: use a new token, "+
				`or run "etcdctl member add" and start with --initial-cluster-state existing`, size)
		case !registered:
			err = r.register(ctx)
		case len(members) != reported:
			reported = len(members)
			r.log.Info("waiting for the other members to register with the discovery service", "registered", reported, "size", size)
		default:
			err = clock.Pause(ctx, pollInterval)
		}
		if err != nil {
			return "", err
		}
	}
}

func (r *registration) register(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, r.connection.requestTimeout)
	defer cancel()
	_, err := r.client.Put(ctx, r.key, r.entry)
	return err
}

// read returns the size of the cluster and at most that many members, those that registered first.
func (r *registration) read(ctx context.Context) (size int, members []*mvccpb.KeyValue, _ error) {
	ctx, cancel := context.WithTimeout(ctx, r.connection.requestTimeout)
	defer cancel()
	reply, err := r.client.Txn(ctx).Then(
		clientv3.OpGet(r.sizeKey),
		clientv3.OpGet(r.members, clientv3.WithPrefix(), clientv3.WithSort(clientv3.SortByCreateRevision, clientv3.SortAscend)),
	).Commit()
	if err != nil {
		return 0, nil, err
	}
	if sizes := reply.Responses[0].GetResponseRange().GetKvs(); len(sizes) > 0 {
		size, err = strconv.Atoi(strings.TrimSpace(string(sizes[0].Value)))
	}
	if err != nil || size <= 0 {
		return 0, nil, refuse(`the discovery service has no valid cluster size for --discovery-token: `+
			`run "etcdctl put %s NUMBER" there`, logging.ShellWord(r.sizeKey))
	}
	members = reply.Responses[1].GetResponseRange().GetKvs()
	return size, members[:min(size, len(members))], nil
}

// joinEntries returns the members in the syntax of --initial-cluster.
func joinEntries(members []*mvccpb.KeyValue) (string, error) {
	var entries []string
	for _, kv := range members {
		entries = append(entries, string(kv.Value))
	}
	text := strings.Join(entries, ",")
	if cluster, err := config.ParseCluster(text); err != nil || len(cluster) != len(members) {
		return "", refuse("the discovery service lists %q: each member needs its own --name and valid peer URLs; start again with a new token", text)
	}
	return text, nil
}
