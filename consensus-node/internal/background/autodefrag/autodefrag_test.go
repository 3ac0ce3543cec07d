package autodefrag

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

const (
	mib   = 1 << 20
	delay = time.Minute
)

// cluster is a set of Loops on fake members, with a fake clock. All files start 90% free.
type cluster struct {
	mu      sync.Mutex
	now     time.Time
	leader  uint64
	members []*fake
	order   []uint64 // the members that started a copy
	// during, if set, runs in the middle of each copy.
	during func(id uint64)
}

type fake struct {
	*cluster
	loop                                   *Loop
	id, answersAs                          uint64
	storage                                Storage
	down, learner, faulty, behind, copying bool
	err                                    error
	// keepsFreePages makes the copy as large as the file.
	keepsFreePages bool
}

func newCluster(size int) *cluster {
	c := &cluster{now: time.Unix(1, 0), leader: 1}
	for i := range uint64(size) {
		m := &fake{cluster: c, id: i + 1, answersAs: i + 1, storage: Storage{Size: 100 * mib, InUse: 10 * mib}}
		m.loop = &Loop{Member: m, Threshold: Threshold{Percent: 50, Bytes: 20 * mib}, Delay: delay, Log: slog.New(slog.DiscardHandler)}
		c.members = append(c.members, m)
	}
	return c
}

func (c *cluster) member(id uint64) *fake { return c.members[id-1] }

func (c *cluster) time() time.Time { return c.now }

// run steps the members in turn for d, except those that are down or in a copy.
func (c *cluster) run(t *testing.T, d time.Duration) {
	for end := c.now.Add(d); c.now.Before(end); c.now = c.now.Add(checkInterval) {
		for _, m := range c.members {
			if !m.down && !m.copying {
				m.loop.step(t.Context(), c.time)
			}
		}
	}
}

func (m *fake) Storage() Storage {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.storage
}

// State never reports a running copy, so that only the Loop's claim can exclude the others.
func (m *fake) State(context.Context) *peerv1.StorageState {
	return &peerv1.StorageState{MemberId: m.answersAs, Faulty: m.faulty, Current: !m.behind, Leader: m.leader == m.id}
}

func (m *fake) Members() (list []member.Member) {
	for _, other := range m.members {
		list = append(list, member.Member{ID: other.id, Learner: other.learner})
	}
	return list
}

func (m *fake) Ask(ctx context.Context, other member.Member) (*peerv1.StorageState, error) {
	if m.member(other.ID).down {
		return nil, errors.New("connection refused")
	}
	return m.member(other.ID).loop.State(ctx, nil)
}

func (m *fake) Defragment(context.Context) error {
	m.mu.Lock()
	m.order, m.copying = append(m.order, m.id), true
	m.mu.Unlock()
	if m.during != nil {
		m.during(m.id)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.copying = false
	if m.err == nil && !m.keepsFreePages {
		m.storage = Storage{Size: m.storage.InUse, InUse: m.storage.InUse}
	}
	return m.err
}

func TestOrderAndObstacles(t *testing.T) {
	lowOnDisk := func(m *fake) { m.faulty, m.behind, m.storage.Urgent = true, true, true }
	for name, tc := range map[string]struct {
		size   int
		change func(*cluster)
		want   []uint64
	}{
		"the leader goes last":     {3, func(*cluster) {}, []uint64{2, 3, 1}},
		"another leader":           {5, func(c *cluster) { c.leader = 3 }, []uint64{1, 2, 4, 5, 3}},
		"a single member":          {1, func(*cluster) {}, []uint64{1}},
		"a voter is down":          {3, func(c *cluster) { c.member(3).down = true }, nil},
		"a voter lags":             {3, func(c *cluster) { c.member(3).behind = true }, nil},
		"a reused address":         {3, func(c *cluster) { c.member(3).answersAs = 9 }, nil},
		"a learner is down":        {3, func(c *cluster) { c.member(2).down, c.member(2).learner = true, true }, []uint64{3, 1}},
		"a learner lags":           {3, func(c *cluster) { c.member(2).behind, c.member(2).learner = true, true }, []uint64{3, 1}},
		"a voter is low on disk":   {3, func(c *cluster) { lowOnDisk(c.member(3)) }, []uint64{3}},
		"a voter is damaged":       {3, func(c *cluster) { c.member(3).faulty, c.member(3).storage.Damaged = true, true }, nil},
		"too few bytes are free":   {1, func(c *cluster) { c.member(1).storage = Storage{Size: 20 * mib, InUse: mib} }, nil},
		"too small a share":        {1, func(c *cluster) { c.member(1).storage.InUse = 51 * mib }, nil},
		"a follower needs nothing": {3, func(c *cluster) { c.member(2).storage.InUse = 99 * mib }, []uint64{3, 1}},
		"urgency lowers the threshold": {
			1, func(c *cluster) { c.member(1).storage = Storage{Size: 20 * mib, InUse: 17 * mib, Urgent: true} }, []uint64{1},
		},
		"all are low on disk": {3, func(c *cluster) {
			for _, m := range c.members {
				lowOnDisk(m)
				m.loop.due(c.now)
			}
		}, []uint64{2, 3, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(tc.size)
			tc.change(c)
			c.run(t, 5*delay)
			require.Equal(t, tc.want, c.order)
		})
	}
}

func TestResumesWhenTheMemberReturns(t *testing.T) {
	c := newCluster(3)
	c.member(3).down = true
	c.run(t, 2*delay)
	require.Equal(t, Counts{Waiting: true}, c.member(2).loop.Counts())
	c.member(3).down = false
	c.run(t, 2*delay)
	require.Equal(t, []uint64{2, 3, 1}, c.order)
	require.Equal(t, Counts{Succeeded: 1}, c.member(2).loop.Counts())
}

func TestRunsThatFreeNothingAreHalfAMinuteApart(t *testing.T) {
	c := newCluster(1)
	c.member(1).storage.Urgent, c.member(1).keepsFreePages = true, true
	c.run(t, 4*time.Minute)
	require.Equal(t, Counts{Succeeded: 8}, c.member(1).loop.Counts())
}

func TestDelayRestartsWhenPagesAreReused(t *testing.T) {
	c := newCluster(1)
	c.run(t, delay-time.Second)
	c.member(1).storage.InUse = 90 * mib
	c.run(t, time.Second)
	c.member(1).storage.InUse = 10 * mib
	c.run(t, delay-time.Second)
	require.Empty(t, c.order)
	c.run(t, 2*time.Second)
	require.Len(t, c.order, 1)
}

// TestCopyExcludesOthers makes the copying member the leader, which puts it last in the order, and then
// cuts it off.
func TestCopyExcludesOthers(t *testing.T) {
	c := newCluster(3)
	c.during = func(id uint64) {
		started := len(c.order)
		c.leader = id
		c.run(t, 5*delay)
		c.member(id).down = true
		c.run(t, 5*delay)
		c.member(id).down = false
		require.Len(t, c.order, started, "a member started during the copy of member %d", id)
	}
	c.run(t, time.Hour)
	require.ElementsMatch(t, []uint64{1, 2, 3}, c.order)
}

// simultaneous is a member that considers itself first in the order, and asks only once all have claimed.
type simultaneous struct {
	*fake
	claimed, asked *sync.WaitGroup
}

func (s simultaneous) Members() []member.Member {
	s.claimed.Done()
	s.claimed.Wait()
	return s.fake.Members()
}

func (s simultaneous) Ask(ctx context.Context, other member.Member) (*peerv1.StorageState, error) {
	state, err := s.fake.Ask(ctx, other)
	state.Wanted = false
	s.asked.Done()
	s.asked.Wait()
	return state, err
}

func TestSimultaneousClaimsBothYield(t *testing.T) {
	c := newCluster(2)
	var claimed, asked, steps sync.WaitGroup
	claimed.Add(2)
	asked.Add(2)
	for _, m := range c.members {
		m.loop.Member, m.loop.Delay = simultaneous{m, &claimed, &asked}, 0
	}
	for _, m := range c.members {
		steps.Go(func() { m.loop.step(t.Context(), c.time) })
	}
	steps.Wait()
	require.Empty(t, c.order)

	for _, m := range c.members {
		m.loop.Member = m
	}
	c.run(t, delay)
	require.Equal(t, []uint64{2, 1}, c.order)
}

func TestFailureBacksOffAndBlocksNoOne(t *testing.T) {
	c := newCluster(3)
	c.member(2).err = errors.New("no space for the copy")
	c.run(t, time.Hour)
	require.Equal(t, []uint64{2, 3, 1}, c.order[:3])
	// The pauses are 0.5, 1, 2, 4, 8, 16 and 32 minutes, each followed by the delay.
	require.Equal(t, Counts{Failed: 7}, c.member(2).loop.Counts())
}
