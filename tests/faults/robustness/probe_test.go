package robustness

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/tests/internal/dial"
	"github.com/holdfastdb/holdfast/tests/internal/history"
	"github.com/holdfastdb/holdfast/tests/internal/workload"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

// probeEvery is the pause between two calls of one kind.
const probeEvery = 3 * tick

// probe is the clients of one process. All its times are the monitor's.
type probe struct {
	*monitor
	name     string
	endpoint bool
	client   workload.Client
	// guest is a connection as that user. It and tallies are set for an endpoint if followers can commit early.
	guest   *grpc.ClientConn
	tallies map[crossCheck]*tally

	read, written, delivered, answered time.Duration // the last successes
	// latency is the real time that the latest write took. usual is the least of the first few, under usualLeader.
	latency, usual time.Duration
	usualLeader    string
	// awaited is the revision that the open watch has lacked since awaitedSince.
	awaited, seen int64
	awaitedSince  time.Duration
	watching      bool
	healthy       bool
	// ready and unready are both false if /readyz is not checked.
	ready, unready bool
	reason         string
	// excused is the last time at which a keepalive could not be expected to arrive.
	excused  time.Duration
	failures map[string]error
}

// addProbe starts the clients of a process, unless it has them. Only an endpoint's clients write.
func (m *monitor) addProbe(t *testing.T, name string, endpoint bool) {
	t.Helper()
	r, kind := m.run, kindOf(name)
	if m.probes[name] != nil || kind == "nats" {
		return
	}
	p := &probe{monitor: m, name: name, endpoint: endpoint, failures: map[string]error{}}
	m.locked(func() { m.probes[name] = p })
	url, healthURL, web := r.ClientURL(name), r.healthURL(name), r.webClient(t)
	p.repeat("health", func(ctx context.Context) error {
		healthy, reason := askHealth(ctx, web, healthURL)
		p.locked(func() { p.healthy, p.reason = healthy, reason })
		return nil
	})
	if kind == "hub" || kind == "lease" {
		return
	}
	if kind == "node" {
		url = r.nodeURL(name)
		n := &node{name: name, conn: r.dialNode(t, name)}
		p.repeat("status", func(ctx context.Context) error { return p.noteLeader(ctx, n) })
	}
	p.client = r.dial(t, "probe-"+name, url)
	p.repeat("read", p.get)
	if m.early {
		p.repeat("serializable read", p.peek)
	}
	if !endpoint {
		return
	}
	if world.Current() != nil && !slices.Contains(r.nonvoters, name) { // as in etcd, a learner is never ready
		p.repeat("ready", func(ctx context.Context) error {
			ready, reason := askHealth(ctx, web, strings.TrimSuffix(healthURL, "/health")+"/readyz")
			p.locked(func() { p.ready, p.unready = ready, !ready })
			if !ready {
				return errors.New(reason)
			}
			return nil
		})
	}
	p.repeat("write", p.write)
	p.repeat("watch", p.watch)
	p.repeat("grant", p.grant)
	p.repeat("keepalive", p.renew)
	plain, admin, file := r.ConnAs(t, worker().Name, url), r.ClientAs(t, root, url), filepath.Join(t.TempDir(), "snapshot")
	p.repeat("require-leader", func(ctx context.Context) error { return p.requireLeader(ctx, plain) })
	p.repeat("snapshot", func(ctx context.Context) error { return p.checkSnapshot(ctx, admin, file) })
	if m.early {
		p.startCrossChecks(r.ConnAs(t, guest, url))
	}
	if !r.authEnabled {
		return
	}
	if m.early {
		p.repeat("permission", func(ctx context.Context) error { return p.revokePermission(ctx, admin) })
	}
	for _, user := range []string{"", guest} {
		conn := r.ConnAs(t, user, url)
		p.repeat("intruder's read", func(ctx context.Context) error { return p.readForbidden(ctx, conn, user) })
		p.repeat("intruder's watch", func(ctx context.Context) error { return p.watchForbidden(ctx, conn, user) })
	}
}

// repeat makes a call again and again while the process runs.
func (p *probe) repeat(what string, call func(context.Context) error) {
	p.running.Go(func() {
		for ok := true; ok; ok = p.sleep(probeEvery) {
			if !slices.Contains(p.run.Running(), p.name) {
				continue
			}
			ctx, cancel := context.WithCancel(p.ctx)
			err := call(ctx)
			cancel()
			p.locked(func() {
				if p.failures[what] = err; err == nil {
					delete(p.failures, what)
				}
			})
		}
	})
}

// experience sums up the probe at a tick. p.mu must be held.
func (p *probe) experience() experience {
	if p.seen >= p.awaited || !p.watching {
		p.awaited, p.awaitedSince = p.acknowledged, p.now
	}
	isRecent := func(at time.Duration) bool { return p.now-at < recent }
	kept, silent := p.kept(), !isRecent(p.awaitedSince)
	// As in etcd, any voter may win an election, however far it is.
	limit := 2*p.usual + 50*time.Millisecond + 5*p.lateness
	if p.leader != p.usualLeader || p.swapped {
		limit += 2 * p.roundTrip
	}
	return experience{
		prompt: isRecent(p.answered), slow: p.usual > 0 && p.latency > limit,
		endpoint: p.endpoint, reads: isRecent(p.read), writes: isRecent(p.written), watches: isRecent(p.delivered) && !silent,
		renewals: len(kept) > 0 && !slices.ContainsFunc(kept, func(l *keptLease) bool { return !isRecent(l.renewed) }),
		overdue:  slices.ContainsFunc(kept, func(l *keptLease) bool { return p.now-l.renewed > probeTTL }),
		silent:   silent, healthy: p.healthy, reason: p.reason, ready: p.ready, unready: p.unready,
	}
}

func (s *system) healthURL(name string) string {
	if port := s.Ports[name].Metrics; port != 0 {
		return "http://" + localAddress(port) + "/health"
	}
	return s.ClientURL(name) + "/health"
}

func (s *system) webClient(t *testing.T) *http.Client {
	t.Helper()
	web := &http.Client{Timeout: workload.OpTimeout * s.scale, Transport: dial.Transport(s.TLSConfig(t, ""))}
	t.Cleanup(web.CloseIdleConnections)
	return web
}

// askHealth counts a timeout as unhealthy, as a load balancer does.
func askHealth(ctx context.Context, web *http.Client, url string) (healthy bool, reason string) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
	if err != nil {
		return false, err.Error()
	}
	response, err := web.Do(request)
	if err != nil {
		return false, err.Error()
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return err == nil && response.StatusCode == http.StatusOK, strings.TrimSpace(string(body))
}

func (p *probe) noteLeader(ctx context.Context, n *node) error {
	ctx, cancel := context.WithTimeout(ctx, workload.OpTimeout)
	defer cancel()
	status, err := n.status(ctx)
	if err != nil {
		return err
	}
	leads := slices.ContainsFunc(p.run.present(), func(m *node) bool { return m.name == p.name && m.id == status.Leader })
	p.locked(func() {
		if leads && status.RaftTerm >= p.term {
			if p.leader != p.name || p.term != status.RaftTerm {
				p.leaderSince = p.now
			}
			p.leader, p.term, p.leaderSeen = p.name, status.RaftTerm, p.now
		} else if p.leader == p.name {
			p.leader = ""
		}
	})
	return nil
}

// get makes a linearizable read. One that misses an acknowledged write shows a second cluster or a stale read.
func (p *probe) get(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, workload.OpTimeout)
	defer cancel()
	var least, shown int64
	p.locked(func() { least, shown = p.acknowledged, p.shown })
	got, err := p.client.Get(ctx, "probe/"+p.name)
	if err != nil {
		return err
	}
	if got.Header.Revision < least {
		p.report(fmt.Sprintf("%s answers from another generation: revision %d after a write at %d", p.name, got.Header.Revision, least))
	} else if revision := got.Header.Revision; revision < shown {
		p.report(fmt.Sprintf("%s misses a write that a client has seen: revision %d after %d", p.name, revision, shown))
	}
	p.locked(func() { p.read = p.now })
	return nil
}

// requireLeader makes a read that requires a leader, without clientv3's retries.
func (p *probe) requireLeader(ctx context.Context, conn *grpc.ClientConn) error {
	ctx, cancel := p.run.withTimeout(clientv3.WithRequireLeader(ctx), recent/2)
	defer cancel()
	_, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte("probe/" + p.name)})
	if ctx.Err() == nil {
		p.locked(func() { p.answered = p.now })
	}
	return err
}

// write makes a put, and measures it.
func (p *probe) write(ctx context.Context) error {
	begun := time.Now()
	err := p.put(ctx, "probe/"+p.name, 0)
	took := time.Since(begun)
	p.locked(func() {
		if p.latency = took; err == nil && p.now <= 2*recent && (p.usual == 0 || took < p.usual) {
			p.usual, p.usualLeader = took, p.leader
		}
	})
	return err
}

func (p *probe) put(ctx context.Context, key string, lease int64) error {
	action := history.Action{Kind: history.Put, Key: key, Value: fmt.Sprint(key, "@", p.run.Now()), Lease: lease}
	op := p.run.Do(ctx, p.client, history.Request{Then: []history.Action{action}})
	if op.Outcome != history.Done {
		return errors.New(op.Err)
	}
	//nolint:contextcheck // the checks at other endpoints outlive this call
	p.locked(func() {
		p.written, p.acknowledged = p.now, max(p.acknowledged, op.Response.Revision)
		p.showRevision(op.Response.Revision)
	})
	return nil
}

// watch follows all keys with a watch that requires a leader, until it ends.
func (p *probe) watch(ctx context.Context) error {
	var start int64
	p.locked(func() { p.seen, start = p.acknowledged, p.acknowledged+1 })
	defer p.locked(func() { p.watching = false })
	//nolint:contextcheck // the checks at other endpoints outlive this call
	return watchAll(clientv3.WithRequireLeader(ctx), p.client.ActiveConnection(), start, func(events []*mvccpb.Event) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.watching = true
		for _, e := range events {
			p.seen, p.delivered = e.Kv.ModRevision, p.now
			p.showRevision(p.seen)
			if e.Type != mvccpb.Event_DELETE {
				continue
			}
			p.leaseEnded(e.PrevKv.GetLease())
			if strings.HasPrefix(string(e.Kv.Key), "probe/") { // only the end of a lease deletes such a key
				p.showLeaseEnd(e.PrevKv.GetLease())
			}
		}
	})
}

// watchAll watches all keys on a plain stream, and passes on each response until the watch ends.
func watchAll(ctx context.Context, conn *grpc.ClientConn, start int64, deliver func([]*mvccpb.Event)) error {
	stream, err := pb.NewWatchClient(conn).Watch(ctx)
	if err != nil {
		return err
	}
	create := &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, StartRevision: start, PrevKv: true}
	_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}) // Recv returns the cause
	for {
		response, err := stream.Recv()
		if err != nil {
			return err
		}
		if response.Canceled {
			return fmt.Errorf("canceled: %s", response.CancelReason)
		}
		deliver(response.Events)
	}
}

// readForbidden reads all keys as a user that may read none of them.
func (p *probe) readForbidden(ctx context.Context, conn *grpc.ClientConn, user string) error {
	defer p.sleep(probeEvery)
	ctx, cancel := context.WithTimeout(ctx, workload.OpTimeout)
	defer cancel()
	begun := p.time()
	got, _ := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Limit: 1})
	for _, kv := range got.GetKvs() {
		p.judgeRevealed("read", user, begun, kv)
	}
	return nil // errors are expected
}

// watchForbidden watches all keys as a user that may read none of them, until the watch ends.
func (p *probe) watchForbidden(ctx context.Context, conn *grpc.ClientConn, user string) error {
	defer p.sleep(probeEvery)
	begun := p.time()
	_ = watchAll(ctx, conn, 0, func(events []*mvccpb.Event) {
		for _, e := range events {
			p.judgeRevealed("watch", user, begun, e.Kv)
		}
	})
	return nil // errors are expected
}

// judgeRevealed reports a key that a user without permission has received, unless auth was off when its call began.
// A watch from that time may only deliver earlier changes, or later ones for a moment.
func (p *probe) judgeRevealed(call, user string, begun time.Duration, kv *mvccpb.KeyValue) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if begun > p.authSince {
		p.report(fmt.Sprintf("%s reveals a key to the %s of user %q: %s", p.name, call, user, kv.Key))
	} else if call == "watch" && p.now-recent > p.authSince && kv.ModRevision > p.authAfter {
		p.report(fmt.Sprintf("%s keeps serving a watch of user %q from before auth was enabled: %s", p.name, user, kv.Key))
	}
}
