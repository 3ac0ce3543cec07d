package undo

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// entry is the state of a key that exists. No value is empty, so the zero entry is a missing key.
type entry struct {
	value string
	lease int64
}

// revision is what the model knows about one revision of the cluster.
type revision struct {
	state   map[string]entry
	changed []string
	// undo is the first revision of the undo that wrote this one, if the cluster groups those. It is
	// raced if two operators did.
	undo int64
}

const raced = -1

// model makes random changes and undos. It learns the history from a watch, and predicts each undo.
type model struct {
	store
	*rand.Rand
	groups bool
	// past is indexed by revision, and oldest is the compact revision.
	past   []revision
	oldest int64
	leases []clientv3.LeaseID
}

// Undo does what the model says or, where the history is missing or foreign, nothing. HOLDFAST_SEED
// selects other histories.
func TestRandomUndosMatchAModel(t *testing.T) {
	options := framework.Options{Args: []string{"--max-txn-ops=6"}} // many undos need several transactions
	onBoth(t, options, func(t *testing.T, c *framework.Cluster) {
		m := &model{
			store: newStore(t, c), Rand: rand.New(rand.NewPCG(framework.Seed(t, 0), 0)), groups: c.Name != "etcd",
			past: []revision{{}, {state: map[string]entry{}}}, oldest: 1,
		}
		bucket := t.TempDir()
		var restore func()
		var saved int64
		m.backUp(bucket, func() { m.work(12) })
		gapStart := m.head()
		m.work(2)
		m.compactAll()
		gapEnd := m.head()
		m.backUp(bucket, func() {
			m.work(6)
			restore, saved = m.snapshot(c), m.head()
			m.fillAll() // the histories differ from here on
			m.work(3)
			m.compactAll()
		})
		end, from := m.head(), m.with("--from", bucket)
		for range 3 {
			early := m.between(1, gapStart)
			m.undo(from, early, !m.groups || m.deletes(early)) // the gap may hide a second deletion
			m.refuses(from, m.between(gapStart+1, gapEnd))
			m.undo(from, m.between(gapEnd, end), false)
		}

		restore()
		m.past, m.oldest, m.leases = m.past[:saved+1], gapEnd, nil
		for i := range m.past {
			m.past[i].undo = 0 // a restore drops the labels
		}
		for round := range 4 {
			m.refuses(from, m.between(saved+1, end))
			m.undo(from, m.between(gapEnd, saved), m.oldest > gapEnd)
			m.work(2)
			if round == 1 {
				m.compactAll()
			}
		}
	})
}

func (m *model) head() int64 { return int64(len(m.past) - 1) }

// between returns a revision after since, up to until.
func (m *model) between(since, until int64) int64 { return since + 1 + m.Int64N(until-since) }

func (m *model) compactAll() {
	m.oldest = m.head()
	m.compact(m.oldest)
}

// learn appends the new revisions to the past.
func (m *model) learn(undo int64) {
	ctx, cancel := context.WithCancel(m.ctx())
	defer cancel()
	watch := m.client.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(m.head()+1))
	for head := m.revision(); m.head() < head; {
		events := (<-watch).Events
		require.NotEmpty(m.t, events)
		for _, event := range events {
			if event.Kv.GetModRevision() > m.head() {
				m.past = append(m.past, revision{state: maps.Clone(m.past[m.head()].state), undo: undo})
			}
			r, key := &m.past[m.head()], string(event.Kv.GetKey())
			r.changed = append(r.changed, key)
			set(r.state, key, entry{string(event.Kv.GetValue()), event.Kv.GetLease()})
		}
	}
	// A lease that an undo has granted again would expire during a slow run.
	leases, err := m.client.Leases(ctx)
	require.NoError(m.t, err)
	for _, lease := range leases.Leases {
		m.must(m.client.KeepAliveOnce(ctx, lease.ID))
	}
}

func set(state map[string]entry, key string, e entry) {
	state[key] = e
	if e.value == "" {
		delete(state, key)
	}
}

const modelKeys = 18

func modelKey(i int) string { return fmt.Sprintf("/%d/%d", i%2, i/2) }

// fillAll gives each key a value that it never had.
func (m *model) fillAll() {
	var ops []clientv3.Op
	for i := range modelKeys {
		ops = append(ops, clientv3.OpPut(modelKey(i), fmt.Sprint(m.Uint64())))
	}
	for part := range slices.Chunk(ops, 6) {
		m.do(part...)
	}
}

// work makes random changes, with an undo after each few.
func (m *model) work(rounds int) {
	for round := range rounds {
		if round%3 == 0 {
			m.fillAll()
			m.leases = append(m.leases, m.grant(9000))
		}
		// This put is sent alone, because etcd panics if its transaction has deleted the key before it.
		move := clientv3.OpPut(modelKey(m.IntN(modelKeys)), "", clientv3.WithIgnoreValue(),
			clientv3.WithLease(m.leases[0]))
		for _, op := range []clientv3.Op{move, m.transaction(0), m.transaction(0), m.transaction(0)} {
			_, err := m.client.Do(m.ctx(), op)
			if _, refused := errors.AsType[rpctypes.EtcdError](err); !refused { // such as a duplicate key
				require.NoError(m.t, err)
			}
		}
		if len(m.leases) > 1 && m.IntN(2) == 0 {
			m.must(m.client.Revoke(m.ctx(), m.leases[0]))
			m.leases = m.leases[1:]
		}
		key := modelKey(m.IntN(modelKeys))
		m.put(key, key+"=1") // so that each round has a revision
		m.learn(0)
		if target := m.between(max(m.oldest, m.head()-8), m.head()); m.past[target].undo != raced {
			m.undo(m.store, target, false)
		}
	}
}

func (m *model) transaction(depth int) clientv3.Op {
	var branches [2][]clientv3.Op
	for i := range branches {
		for range 1 + m.IntN(3) {
			branches[i] = append(branches[i], m.operation(depth))
		}
	}
	exists := clientv3.Compare(clientv3.Version(modelKey(m.IntN(modelKeys))), ">", 0)
	return clientv3.OpTxn([]clientv3.Cmp{exists}, branches[0], branches[1])
}

func (m *model) operation(depth int) clientv3.Op {
	key := modelKey(m.IntN(modelKeys))
	value := fmt.Sprint(key, "=", m.IntN(3)) // no two keys have the same value, so no revision is a move
	lease := clientv3.WithLease(m.leases[m.IntN(len(m.leases))])
	if depth == 0 && m.IntN(4) == 0 {
		return m.transaction(1)
	}
	choices := []clientv3.Op{
		clientv3.OpPut(key, value), clientv3.OpPut(key, value), clientv3.OpPut(key, value, lease),
		clientv3.OpDelete(key), clientv3.OpDelete(key[:3], clientv3.WithPrefix()),
		clientv3.OpDelete(key, clientv3.WithFromKey()),
		clientv3.OpGet(key),
	}
	return choices[m.IntN(len(choices))]
}

// predict returns the arguments of a random undo that takes back a revision, with the state and the exit
// code that it must give.
func (m *model) predict(target int64, fromBackup bool) (args []any, want map[string]entry, code int) {
	now, leased := m.past[m.head()].state, m.IntN(2) == 0
	args = []any{"undo", "--yes", fmt.Sprint("--include-leased=", leased)}
	want = maps.Clone(now)
	revert := func(key string, from, to entry) {
		switch e := now[key]; {
		case e == to:
		case e != from, !leased && (e.lease != 0 || to.lease != 0),
			e.lease != 0 && to.lease != 0 && e.lease != to.lease:
			code = skipped
		default:
			set(want, key, to)
		}
	}
	if m.IntN(3) == 0 {
		prefix := []string{"/", "/0/", "/1/"}[m.IntN(3)]
		for i := range modelKeys {
			if key := modelKey(i); strings.HasPrefix(key, prefix) {
				revert(key, now[key], m.past[target-1].state[key])
			}
		}
		return append(args, "--prefix", prefix, "--since", target-1), want, code
	}
	for i, r := range m.past {
		if int64(i) == target || r.undo > m.oldest && r.undo == m.past[target].undo {
			for _, key := range r.changed {
				before := m.past[i-1].state[key]
				if fromBackup && before != now[key] && m.deletedAgain(key, target) {
					code = skipped
					continue
				}
				revert(key, r.state[key], before)
			}
		}
	}
	return append(args, target), want, code
}

// deletes reports whether a revision has deleted a key.
func (m *model) deletes(revision int64) bool {
	r := m.past[revision]
	return slices.ContainsFunc(r.changed, func(key string) bool { return r.state[key] == entry{} })
}

// deletedAgain reports whether a key is missing now, and its last change is after a revision and no known undo.
func (m *model) deletedAgain(key string, after int64) bool {
	for i := m.head(); i > after; i-- {
		if r := m.past[i]; slices.Contains(r.changed, key) {
			return r.state[key] == entry{} && (r.undo == 0 || i <= m.oldest)
		}
	}
	return false
}

// undo has one operator, or two at once, take back a revision. mayLackProof allows a refusal.
func (m *model) undo(s store, target int64, mayLackProof bool) {
	args, want, wantCode := m.predict(target, slices.Contains(s.flags, "--from"))
	before, group := m.head(), m.head()+1
	var second sync.WaitGroup
	if !mayLackProof && m.IntN(4) == 0 {
		group = raced
		second.Go(func() {
			code, output := s.try(args...)
			assert.Equal(m.t, wantCode, code, "second operator: %v\n%s", args, output)
		})
	}
	code, output := s.try(args...)
	second.Wait()
	if !m.groups {
		group = 0
	}
	m.learn(group)
	if mayLackProof && strings.Contains(output, "cannot prove") {
		want, wantCode = m.past[before].state, failed
	}
	require.Equal(m.t, wantCode, code, "%v\n%s", args, output)
	require.Equal(m.t, want, m.past[m.head()].state, "%v\n%s", args, output)
	if group > 0 && m.head() > before {
		m.run(failed, "undo", "last", "--yes")
	}
}

// refuses requires that neither form of undo takes back a revision.
func (m *model) refuses(s store, target int64) {
	const reasons = "cannot prove|is not in the backup|of the backup begins at"
	require.Regexp(m.t, reasons, s.run(failed, "undo", target, "--yes"))
	// The state before it can be one that the cluster has had too, if both histories deleted all keys.
	if target > m.head() || len(m.past[target-1].state) > 0 {
		code, output := s.try("undo", "--prefix=/", "--since", target-1, "--yes")
		require.Equal(m.t, failed, code, output)
		require.Regexp(m.t, reasons, output)
	}
	require.Equal(m.t, m.head(), m.revision())
}
