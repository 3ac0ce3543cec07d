package migrate

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/services/base/clock"
)

// operator runs two sites with auth, "standby run" between them, and a backup of each.
type operator struct {
	// migration has the current primary as its source.
	*migration
	t       *testing.T
	random  *rand.Rand
	silence func() (heal func())
	run     *process
	backups map[*side]siteBackup
	// stepDelay is the time.Duration for which each copied step waits on its way to the standby.
	stepDelay atomic.Int64

	password string
	file     passwordFile
	// want holds the keys under /app/ that the primary must have.
	want map[string]string
}

type siteBackup struct {
	*process
	bucket string
}

func newOperator(t *testing.T, random *rand.Rand) *operator {
	t.Helper()
	o := &operator{t: t, random: random, backups: map[*side]siteBackup{}, password: "first", want: map[string]string{}}
	o.file = newPasswordFile(t, o.password)
	primary := member(t, cheapHashes)
	primary.enableAuth(t, o.password)
	o.backUp(primary)
	o.connect(primary, member(t, cheapHashes))
	return o
}

// command starts a command that connects to one site.
func (o *operator) command(site *side, args ...string) *process {
	connection := append(o.file.flags("--"), "--endpoints", site.Endpoints()[0])
	return startProgram(o.t, "holdfast", slices.Concat(args, connection)...)
}

func (o *operator) backUp(site *side) {
	bucket := o.t.TempDir()
	o.backups[site] = siteBackup{o.command(site, "backup", "run", "--to", bucket), bucket}
	o.backups[site].Await(o.t, "stored a snapshot")
}

// connect makes an empty site the standby.
func (o *operator) connect(primary, standby *side) {
	o.migration, o.silence = between(primary, standby, o.file.flags("--from-")...).overLink(o.t)
	to := relay(o.t, standby, func(ctx context.Context, p passage) error {
		if p.response != nil || importStep(p).GetPart() == nil {
			return nil
		}
		return clock.Pause(ctx, time.Duration(o.stepDelay.Load()))
	})
	from := strings.TrimPrefix(o.flags[0], "--from=")
	o.run = o.through(from, to).standby(o.t, "run")
	o.run.Await(o.t, "following the source")
	o.backUp(standby)
}

// renewStandby empties a site and makes it the standby.
func (o *operator) renewStandby(primary, standby *side) {
	o.backups[standby].stop(o.t)
	standby.replaceData(o.t, nil)
	o.connect(primary, standby)
}

// goBack makes the old primary the standby. The operator may forget to stop the command that fences it.
func (o *operator) goBack() {
	o.requireWritable(o.t, false, true)
	if o.random.IntN(2) == 0 {
		o.run.Kill()
	}
	o.renewStandby(o.target, o.source)
}

func (o *operator) pause() { time.Sleep(time.Duration(o.random.IntN(2000)) * time.Millisecond) }

// write deletes a key and puts another on the primary, and returns its revision.
func (o *operator) write() int64 {
	deleted := fmt.Sprint("/app/", o.random.IntN(10))
	o.source.deletePrefix(o.t, deleted)
	delete(o.want, deleted)
	key := fmt.Sprint("/app/", o.random.IntN(10))
	o.want[key] = fmt.Sprint(o.random.Uint32())
	return o.source.put(o.t, key, o.want[key], 0)
}

func (o *operator) contents(site *side) map[string]string {
	all := map[string]string{}
	for _, kv := range call(o.t, site, site.Range, &pb.RangeRequest{Key: []byte("/app/"), RangeEnd: []byte("/app0")}).Kvs {
		all[string(kv.GetKey())] = string(kv.GetValue())
	}
	return all
}

// requireReady checks rule 2: once its lag says that it has every earlier change, the standby reports ok and has the
// primary's keys, leases and password.
func (o *operator) requireReady() {
	t := o.t
	began := time.Now()
	await(t, "the standby to catch up", func() bool {
		time.Sleep(time.Second)
		return o.target.lag(t) < min(time.Since(began).Seconds(), 2)
	})
	require.NoError(t, o.target.login(t, "root", o.password))
	require.Contains(t, o.command(o.target, "status").succeeds(t), "ok: This standby")
	require.Equal(t, o.want, o.contents(o.source))
	o.pause()
	o.write()
	require.Equal(t, o.want, o.contents(o.target), "a linearizable read of the standby")
	o.requireEqual(t)
	o.requireWritable(t, true, false)
}

// requireFenced checks that the old primary ends a watch, keeps its fence and its users, in an order and at moments
// that the seed chooses.
func (o *operator) requireFenced(watch pb.Watch_WatchClient) {
	checks := []func(){func() { requireEndsAsFenced(o.t, watch) }, func() { o.source.requireKeepsItsFence(o.t) }}
	for _, i := range o.random.Perm(len(checks)) {
		time.Sleep(time.Duration(o.random.IntN(500)) * time.Millisecond)
		checks[i]()
	}
}

// lockTTL covers a forced promotion and the return of the old primary.
const lockTTL = 30 * time.Second

// holder is a client with a lock.
type holder struct {
	key   string
	lease int64
	// site gets its keepalives after the promotion. It is nil if the client has died.
	site *side
	// until is the time up to which the client was told that it has the lock.
	until time.Time
}

// takeLocks returns three holders: one will die, one will stay at the primary, and one will move to the standby.
func (o *operator) takeLocks() (holders []*holder) {
	for i, site := range []*side{nil, o.source, o.target} {
		h := &holder{key: fmt.Sprint("/lock/", i), lease: o.random.Int64(), site: site, until: time.Now().Add(lockTTL)}
		o.source.grant(o.t, h.lease, int64(lockTTL.Seconds()))
		o.source.put(o.t, h.key, "", h.lease)
		o.target.requireRefusesKeepAlive(o.t, h.lease, "the cluster is a standby")
		holders = append(holders, h)
	}
	o.awaitRevision(o.t)
	o.pause()
	return holders
}

// requireOneHolder checks rule 1 after the old primary has been fenced: a lock exists on the new primary for as long
// as its holder is told so, and then ends.
func (o *operator) requireOneHolder(holders []*holder) {
	t := o.t
	for end := time.Now().Add(lockTTL + 4*time.Second); time.Now().Before(end); o.pause() {
		require.False(t, o.source.writable(t))
		for _, h := range holders {
			h.renew(t)
			require.True(t, o.target.has(t, h.key) || time.Now().After(h.until), "%s ended early", h.key)
		}
	}
	for _, h := range holders {
		require.Equal(t, h.site == o.target, o.target.has(t, h.key), h.key)
		if h.site == o.target {
			call(t, o.target, o.target.LeaseRevoke, &pb.LeaseRevokeRequest{ID: h.lease})
		}
		o.source.requireRefusesKeepAlive(t, h.lease, fencedText)
		_, err := o.source.Range(o.source.ctx(t), &pb.RangeRequest{Key: []byte(h.key)})
		require.ErrorContains(t, err, fencedText)
	}
}

func (h *holder) renew(t *testing.T) {
	t.Helper()
	if h.site == nil {
		return
	}
	sent := time.Now()
	if ttl, err := h.site.renew(t, h.lease); err == nil {
		h.until = sent.Add(time.Duration(ttl) * time.Second)
	}
}
