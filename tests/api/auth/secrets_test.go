package auth

import (
	"bytes"
	"context"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	collectorv1 "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
)

// traces is an OTLP receiver that keeps the encoded spans.
type traces struct {
	collectorv1.UnimplementedTraceServiceServer
	address string

	mu      sync.Mutex
	encoded []byte
}

func receiveTraces(t *testing.T) *traces {
	t.Helper()
	listener := try(new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")).ok(t)
	r, server := &traces{address: listener.Addr().String()}, grpc.NewServer()
	collectorv1.RegisterTraceServiceServer(server, r)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	return r
}

func (r *traces) Export(_ context.Context, request *collectorv1.ExportTraceServiceRequest) (_ *collectorv1.ExportTraceServiceResponse, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.encoded, err = proto.MarshalOptions{}.MarshalAppend(r.encoded, request)
	return &collectorv1.ExportTraceServiceResponse{}, err
}

func (r *traces) text() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return string(r.encoded)
}

// services returns the names of Holdfast's own processes in both deployments.
func services() []string {
	return []string{"s1", "s2", "s3", "n1", "n2", "n3", "hub1", "hub2", "lease1", "lease2", "proxy1", "proxy2"}
}

// verbose returns options that turn on every kind of diagnostic output.
func verbose(receiver *traces) framework.Options {
	options := framework.Options{OTLPEndpoint: receiver.address, Extra: map[string][]string{}}
	for _, name := range services() {
		options.Extra[name] = []string{"--log-level=debug", "--enable-pprof"}
	}
	return options
}

// ownProcesses returns the running processes except NATS.
func (s *system) ownProcesses() (names []string) {
	for _, name := range s.Running() {
		if name != "nats" {
			names = append(names, name)
		}
	}
	return names
}

// GHSA-528j-9r78-wffx and CVE-2021-28235. It covers all earlier calls too, and stops the cluster.
func noOutputHoldsASecret(t *testing.T, s *system, receiver *traces) {
	s.addUser(t, "last-user")
	s.resetPassword(t, "last-user")
	for _, mistake := range []*pb.AuthenticateRequest{{Name: "root", Password: passwordOf("typo")}, {Name: passwordOf("root"), Password: "root"}} {
		try(s.last.Authenticate(bounded(t), mistake)).fails(t, rpctypes.ErrGRPCAuthFailed)
	}
	refused := &pb.AuthUserAddRequest{Name: "last-user", Password: passwordOf("refused")}
	try(s.as(t, "last-user").UserAdd(bounded(t), refused)).fails(t, rpctypes.ErrGRPCPermissionDenied)
	try(s.root(t).UserAdd(bounded(t), refused)).fails(t, rpctypes.ErrGRPCUserAlreadyExist)

	check := func(source, text string) {
		for _, secret := range append([]string{passwordPrefix}, s.tokens...) {
			assert.False(t, strings.Contains(text, secret), "%s contains %s", source, secret) //nolint:testifylint // the text is too long to print
		}
	}
	for _, name := range s.ownProcesses() {
		for _, path := range []string{"/metrics", "/debug/pprof/cmdline", "/debug/pprof/goroutine?debug=1", "/debug/pprof/heap?debug=1"} {
			code, body := s.Get(t, harness.HTTPURL(s.Cluster, name)+path)
			require.Equal(t, http.StatusOK, code, "%s%s", name, path)
			check(name+path, body)
		}
	}
	s.Stop(t) // flushes the traces and the databases
	require.NotEmpty(t, s.logLines(t, `"level":"debug"`))
	check("the log", s.Output(t))
	require.Positive(t, strings.Count(receiver.text(), "Authenticate"))
	check("a trace", receiver.text())
	for _, name := range s.members() {
		dir := filepath.Join(s.Data, name)
		dump := try(exec.CommandContext(bounded(t), framework.Program(t, "holdfast"), "log", "dump", "--data-dir", dir).Output()).ok(t)
		require.NotEmpty(t, dump)
		check("the log dump of "+name, string(dump))
		withUser := 0
		require.NoError(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
			if err == nil && entry.Type().IsRegular() {
				text := string(bytes.TrimRight(try(os.ReadFile(path)).ok(t), "\x00")) // log segments are preallocated
				check(path, text)
				withUser += min(1, strings.Count(text, "last-user"))
			}
			return err
		}))
		require.GreaterOrEqual(t, withUser, 2, "the search must find plain text in the log and in the database")
	}
}
