package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/workload"
)

// identity is how a row's clients prove which user they are. Every value but anonymous turns on
// mutual TLS and authentication.
type identity int

const (
	anonymous     identity = iota
	byCertificate          // the common name of the client certificate
	byToken                // a token from one login, with a certificate that has no common name
)

// benchUser returns the user of all clients. It may read and write only the benchmark's keys.
func benchUser() workload.User {
	return workload.User{Name: "bench", Password: "bench-password", Key: "bench/", End: "bench0"}
}

// secureRows returns put-1000 and range-1000 with each identity, and the login storms.
func secureRows() (all []row) {
	for _, as := range []struct {
		name, about string
		identity    identity
	}{{"cert", "a certificate", byCertificate}, {"token", "a token", byToken}} {
		about := ", 1000 clients, with mutual TLS, as a user identified by " + as.about
		all = append(all, row{
			name: "put-" + as.name + "-1000", about: "puts of 256 bytes" + about, identity: as.identity,
			clients: 1000, connections: 100, load: closedLoop(putAnyKey), threeOnly: true,
		}, row{
			name: "range-" + as.name + "-1000", about: "linearizable reads of single keys" + about, identity: as.identity,
			clients: 1000, connections: 20, prepare: fill, load: closedLoop(rangeAnyKey(false)), threeOnly: true,
		})
	}
	storm := func(name, about string, attempt login) row {
		return row{
			name: name, about: "puts of 256 bytes, 20 clients with a token and mutual TLS, while 200 others " + about, identity: byToken,
			clients: stormWriters, connections: stormWriters, load: attempt.storm, steps: untilWritersFinish, starts: true, threeOnly: true,
		}
	}
	return append(all,
		storm("put-login-storm", "log in continuously", rightPassword),
		storm("put-login-storm-wrong", "try wrong passwords continuously", wrongPassword))
}

// secureMember gives a member its certificates, and a metrics port without TLS for the readiness
// check. etcd serves no profiles there.
func secureMember(p *runner.Process, tls *runner.Credentials, ports runner.Ports) {
	metrics := fmt.Sprintf("http://%s:%d", host, ports.Metrics)
	p.Args = slices.Concat(p.Args, tls.Flags(), []string{"--listen-metrics-urls", metrics})
	p.Ready, p.Metrics = metrics+"/health", metrics+"/metrics"
	if filepath.Base(p.Path) == etcd {
		p.Metrics = ""
	}
}

// certificateOf returns the options of a client whose certificate has the given common name, or none
// if the system has no TLS.
func certificateOf(tls *runner.Credentials, commonName string) ([]grpc.DialOption, error) {
	if tls == nil {
		return nil, nil
	}
	config, err := tls.ClientConfig(commonName)
	if err != nil {
		return nil, err
	}
	return []grpc.DialOption{grpc.WithTransportCredentials(credentials.NewTLS(config))}, nil
}

// connectAs connects a row's clients. Unless they are anonymous, it enables authentication first.
func (r *running) connectAs(ctx context.Context, as identity, endpoints []string, connections int) (*target, error) {
	if as == anonymous {
		return connect(ctx, endpoints, connections)
	}
	nameless, err := certificateOf(r.tls, "")
	if err != nil {
		return nil, err
	}
	options, err := r.enableAuth(ctx, as, nameless)
	if err != nil {
		return nil, err
	}
	t, err := connect(ctx, endpoints, connections, options...)
	if err == nil {
		t.nameless = nameless
	}
	return t, err
}

// enableAuth enables authentication and returns the dial options of benchUser.
func (r *running) enableAuth(ctx context.Context, as identity, nameless []grpc.DialOption) (_ []grpc.DialOption, err error) {
	setup, err := connect(ctx, r.endpoints, len(r.endpoints), nameless...)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, setup.close()) }()
	if err := workload.EnableAuth(ctx, setup.conn(0), benchUser()); err != nil {
		return nil, err
	}
	for _, conn := range setup.conns {
		if err := await(ctx, func() error { return refusesAnonymous(ctx, conn) }); err != nil {
			return nil, err
		}
	}
	if as == byCertificate {
		return certificateOf(r.tls, benchUser().Name)
	}
	token, err := benchUser().Login(ctx, setup.conn(0))
	if err != nil {
		return nil, fmt.Errorf("log in: %w", err)
	}
	return append([]grpc.DialOption{token}, nameless...), nil
}

// refusesAnonymous returns an error unless the endpoint enforces authentication.
func refusesAnonymous(ctx context.Context, conn *grpc.ClientConn) error {
	_, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: keyAt(0)})
	if errors.Is(err, rpctypes.ErrGRPCUserEmpty) || errors.Is(err, rpctypes.ErrGRPCPermissionDenied) {
		return nil
	}
	return errors.Join(fmt.Errorf("%s did not refuse a read without a user", conn.Target()), err)
}
