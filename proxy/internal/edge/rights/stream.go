package rights

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/watch"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
)

const (
	// confirmedFor is how long watch events may be sent after the start of a linearizable read that showed
	// the proxy's auth version to be current.
	confirmedFor = timing.T
	// confirmInterval is the interval between the starts of such reads. They overlap if the leader is far.
	confirmInterval = confirmedFor / 4
)

// Stream holds the credentials of one watch stream. It is safe for concurrent use.
type Stream struct {
	authorizer  *Authorizer
	credentials atomic.Pointer[consensusv1.Credentials]
	token       []byte // the one that opened the stream, if any
	changed     func()
}

// Open registers a watch stream until its Close. changed is called whenever the stream's rights may have
// changed, and must not block.
func (a *Authorizer) Open(credentials *consensusv1.Credentials, changed func()) *Stream {
	s := &Stream{authorizer: a, token: credentials.GetToken(), changed: changed}
	s.credentials.Store(credentials)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.streams[s] = struct{}{}
	return s
}

// Close unregisters the stream.
func (s *Stream) Close() {
	s.authorizer.mu.Lock()
	defer s.authorizer.mu.Unlock()
	delete(s.authorizer.streams, s)
}

// Current reports whether rights reflect every auth change that the proxy knows of. Nil rights are
// unrestricted, and are current only while auth is off.
func (s *Stream) Current(rights *watch.Rights) bool {
	version := s.authorizer.version()
	if rights == nil {
		return !version.Enabled()
	}
	return rights.Version >= version
}

// Confirmed reports whether the proxy has recently made sure that it missed no auth change, or auth is off.
func (s *Stream) Confirmed() bool {
	a := s.authorizer
	confirmed := a.confirmed.Load()
	return !a.Enabled() || confirmed > 0 && time.Since(a.started)-confirmed < a.wait(confirmedFor)
}

// ExtendToken presents the stream's token to a node, which extends it if it is a valid simple token. It does not
// block. Concurrent calls for one token share a request.
func (s *Stream) ExtendToken(ctx context.Context) {
	if a := s.authorizer; len(s.token) > 0 && a.Enabled() {
		call := &calls.Call{Method: consensusv1.Method_METHOD_STATUS, Credentials: &consensusv1.Credentials{Token: s.token}}
		a.fetches.DoChan("extend "+string(s.token), func() (any, error) { return a.read(context.WithoutCancel(ctx), Question(call)) })
	}
}

// fetched is the result of one request for rights.
type fetched struct {
	rights      *watch.Rights
	credentials *consensusv1.Credentials
}

// Fetch returns rights that are at least as new as the auth version known at the call. Concurrent streams
// with the same credentials share one request. Invalid credentials are not an error here: they yield rights
// that refuse every watch. An error means that no node answered within the request timeout.
func (s *Stream) Fetch(ctx context.Context) (*watch.Rights, error) {
	a, credentials := s.authorizer, s.credentials.Load()
	version := a.version()
	if !version.Enabled() {
		return &watch.Rights{Version: version, Readable: api.AllKeys()}, nil
	}
	encoded, err := credentials.MarshalVT()
	if err != nil {
		return nil, err
	}
	key := fmt.Sprintf("%d %s", version, encoded)
	select {
	case result := <-a.fetches.DoChan(key, func() (any, error) { return a.fetch(context.WithoutCancel(ctx), credentials, version) }):
		f := result.Val.(fetched)
		if f.credentials != nil {
			s.credentials.Store(f.credentials)
		}
		return f.rights, result.Err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (a *Authorizer) fetch(
	ctx context.Context, credentials *consensusv1.Credentials, known api.AuthVersion,
) (fetched, error) {
	response, version, err := a.ask(ctx, Question(&calls.Call{Credentials: credentials}))
	for _, refusal := range []error{rpctypes.ErrGRPCUserEmpty, rpctypes.ErrGRPCInvalidAuthToken, rpctypes.ErrGRPCAuthOldRevision} {
		if errors.Is(err, refusal) {
			return fetched{rights: &watch.Rights{Version: known, Refusal: refusal}}, nil
		}
	}
	if err != nil {
		return fetched{}, err
	}
	rights := &watch.Rights{Version: max(version, known)}
	for _, r := range response.GetReadable() {
		rights.Readable = append(rights.Readable, api.Range{Key: string(r.GetKey()), End: string(r.GetRangeEnd())})
	}
	return fetched{rights, response.GetCredentials()}, nil
}

// Run notifies the streams of auth changes and regularly checks with a linearizable read that none was
// missed, until ctx ends.
func (a *Authorizer) Run(ctx context.Context) {
	var confirming sync.WaitGroup
	defer confirming.Wait()
	confirming.Go(func() { a.confirm(ctx) })
	var last api.AuthVersion
	for {
		table, ok := await.Until(ctx, a.topology.Changed, func(t *routing.Table) bool { return t.AuthVersion != last })
		if !ok {
			return
		}
		last = table.AuthVersion
		for _, s := range a.open() {
			s.changed()
		}
	}
}

func (a *Authorizer) open() []*Stream {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Collect(maps.Keys(a.streams))
}

func (a *Authorizer) idle() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.streams) == 0
}

func (a *Authorizer) confirm(ctx context.Context) {
	var reading sync.WaitGroup
	defer reading.Wait()
	enabled := func(t *routing.Table) bool { return t.AuthVersion.Enabled() }
	for ctx.Err() == nil {
		if _, ok := await.Until(ctx, a.topology.Changed, enabled); !ok {
			return
		}
		if !a.idle() {
			reading.Go(func() {
				bounded, cancel := context.WithTimeout(ctx, a.wait(confirmedFor)) // a later answer would already be too old to count
				defer cancel()
				_, _ = a.read(bounded, calls.Barrier(routing.Barrier))
			})
		}
		_ = clock.Pause(ctx, a.wait(confirmInterval)) // the loop checks ctx
	}
}
