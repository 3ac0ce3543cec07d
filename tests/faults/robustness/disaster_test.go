package robustness

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// disaster is an action that can end the history, so it begins after the recorded clients have stopped and the services with them.
// Whatever it does, at most one history may be healthy. After the operator has followed the advice, all
// members must be back, with the wanted keys.
type disaster struct {
	*trial
	// wanted are the keys and values that must survive.
	wanted map[string]string
	// keeper is the member from which to continue if the action leaves no quorum, or "" if it must leave one.
	keeper string
	// lossless is set if every write that is acknowledged during the disaster must survive it.
	lossless bool
	kv       map[string]pb.KVClient
}

// disasters returns the variants of each disaster.
func disasters() [][]scenario {
	groups := [][]scenario{
		variants("copy", survive(rollBack), "one most all", "in-place", "killed terminated"),
		variants("partial", survive(recreateSome), "restore restore-alone force", "one most", "running stopped"),
		variants("late-volume", survive(mountLate), "one most all"),
		variants("changed-bytes", survive(changeBytes), "leader follower nonvoter"),
	}
	for _, group := range groups {
		for i := range group {
			group[i].disaster = true
		}
	}
	return groups
}

func survive(action func(t *testing.T, d *disaster, args []string)) func(*testing.T, *trial, []string) {
	return func(t *testing.T, x *trial, args []string) {
		if !x.secure() { // a token would be valid in only one history
			x.setAuth(t, false)
		}
		x.checkHistory(t)
		x.stop(t, syscall.SIGKILL, except(x.services, "nats")...)
		d := &disaster{trial: x, kv: map[string]pb.KVClient{}}
		for _, name := range x.members() {
			d.kv[name] = pb.NewKVClient(x.dialNode(t, name))
		}
		d.write(t, "account", x.members())
		stopCounters := func() map[string]int { return nil }
		if x.rng.IntN(2) == 0 { // only an idle cluster can end with two histories of the same length
			t.Log("  while clients write")
			stopCounters = d.startCounters(t)
		}
		action(t, d, args)
		d.checkOneHistory(t)
		x.followAdvice(t, d.keeper)
		acknowledged := stopCounters()
		if d.checkRecovered(t); d.lossless && d.keeper == "" {
			d.checkCounters(t, acknowledged)
		}
		x.outage.heal() // forgets the leader
	}
}

// some returns "one", "most" or "all" of the members. The first two are voters.
func (x *trial) some(count string) []string {
	names := slices.Clone(x.first)
	x.rng.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	return map[string][]string{"one": names[:1], "most": names[:len(names)/2+1], "all": x.members()}[count]
}

// marked returns a value that can be found in a database file.
func marked(key string) string { return "the value of " + key }

func (d *disaster) put(t *testing.T, name, key, value string) (revision int64, err error) {
	t.Helper()
	ctx, cancel := d.withTimeout(t.Context(), recent)
	defer cancel()
	response, err := d.kv[name].Put(ctx, &pb.PutRequest{Key: []byte(key), Value: []byte(value)})
	return response.GetHeader().GetRevision(), err
}

// contents is read without the keys that keep changing.
func (d *disaster) contents(t *testing.T, name string) (map[string]string, error) {
	t.Helper()
	values, err := d.read(t, name)
	maps.DeleteFunc(values, func(key, _ string) bool { return strings.HasPrefix(key, counterPrefix) })
	return values, err
}

// read returns what a linearizable read of all keys gets from a member.
func (d *disaster) read(t *testing.T, name string) (map[string]string, error) {
	t.Helper()
	ctx, cancel := d.withTimeout(t.Context(), recent)
	defer cancel()
	got, err := d.kv[name].Range(ctx, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	values := map[string]string{}
	for _, kv := range got.GetKvs() {
		values[string(kv.Key)] = string(kv.Value)
	}
	return values, err
}

// write puts a key through the first of the members, and waits until all have it. Their keys are then the wanted ones.
func (d *disaster) write(t *testing.T, key string, members []string) {
	t.Helper()
	var revision int64
	d.eventually(t, recoverTimeout, func() (err error) {
		if revision, err = d.put(t, members[0], key, marked(key)); err == nil {
			d.wanted, err = d.contents(t, members[0])
		}
		return err
	})
	maps.DeleteFunc(d.wanted, func(key, _ string) bool { return strings.HasPrefix(key, witnessPrefix) })
	for _, name := range members {
		n := &node{name: name, conn: d.dialNode(t, name)}
		d.caughtUpNode(t, n, revision)
	}
}

// advance makes a random number of writes through a member, so that either of two histories can be the longer one.
func (d *disaster) advance(t *testing.T, name string) {
	t.Helper()
	for range pick(d.rng, []int{0, 3, 12}) {
		d.eventually(t, recoverTimeout, func() error {
			_, err := d.put(t, name, witnessPrefix+name, timestamp())
			return err
		})
	}
}

// witnessPrefix begins the keys that sides overwrites.
const witnessPrefix = "witness/"

// sides writes through each healthy member, and groups those members by what they read afterwards.
func (d *disaster) sides(t *testing.T) [][]string {
	t.Helper()
	healthy := except(d.members(), slices.Collect(maps.Keys(d.complaints(t)))...)
	for _, name := range healthy {
		_, _ = d.put(t, name, witnessPrefix+name, timestamp()) // one that fails hides a difference for one round
	}
	groups := map[string][]string{}
	for _, name := range healthy {
		if values, err := d.contents(t, name); err == nil {
			groups[fmt.Sprint(values)] = append(groups[fmt.Sprint(values)], name)
		}
	}
	return slices.Collect(maps.Values(groups))
}

// checkOneHistory reports healthy members whose data differs for longer than a health check may be wrong.
func (d *disaster) checkOneHistory(t *testing.T) {
	t.Helper()
	ctx, cancel := d.withTimeout(t.Context(), faultTime)
	defer cancel()
	for ctx.Err() == nil {
		err := d.await(t, healthBound, func() error {
			if sides := d.sides(t); len(sides) > 1 {
				return fmt.Errorf("healthy members serve different data: %v", sides)
			}
			return nil
		})
		if err != nil {
			d.violation(t, err.Error())
			t.FailNow() // no advice can follow
		}
		d.last(t, probeEvery*d.scale)
	}
}

// checkRecovered waits until all members are healthy and in their roles, and every endpoint has the wanted keys.
func (d *disaster) checkRecovered(t *testing.T) {
	t.Helper()
	d.awaitMembers(t)
	for _, url := range d.Endpoints() {
		d.kv[url] = pb.NewKVClient(d.ConnAs(t, root, url))
	}
	for _, name := range append(d.Endpoints(), d.first...) {
		var values map[string]string
		d.eventually(t, recoverTimeout, func() (err error) {
			values, err = d.contents(t, name)
			return err
		})
		require.Subset(t, values, d.wanted, "VIOLATION in %s: %s has lost keys", d.current, name)
	}
}

// awaitMembers waits until all members are healthy and in their roles, and notes their IDs.
func (x *trial) awaitMembers(t *testing.T) {
	t.Helper()
	x.eventually(t, changeTimeout, func() error {
		if said := x.complaints(t); len(said) > 0 {
			return fmt.Errorf("VIOLATION in %s: the members do not recover: %q", x.current, said)
		}
		list := x.listed(t)
		for _, name := range x.members() {
			if m := memberAt(list, x.PeerURL(name)); m == nil || m.IsLearner == slices.Contains(x.first, name) {
				return fmt.Errorf("VIOLATION in %s: %s does not get its role back: %v", x.current, name, list)
			}
		}
		return nil
	})
	x.identify(t, x.first)
}

// rollBack copies disks while the cluster is stopped, lets it run, and puts the copies back. If they are a quorum,
// they run alone at first. The other members must then keep the writes that only they have.
func rollBack(t *testing.T, d *disaster, args []string) {
	chosen := d.some(args[0])
	rest, before := except(d.members(), chosen...), d.wanted
	t.Logf("  %v are rolled back", chosen)
	// A leader that is terminated hands over, so the sides end in different terms. Killed, they usually reach the same.
	signal := map[string]syscall.Signal{"killed": syscall.SIGKILL, "terminated": syscall.SIGTERM}[args[2]]
	d.stop(t, signal, d.members()...)
	images := d.copyData(t, chosen)
	d.StartAll(t, d.members()...)
	d.advance(t, d.members()[0])
	d.write(t, "later", d.members())
	d.stop(t, signal, d.members()...)
	for name, image := range images {
		d.setData(t, name, image)
	}
	if others := except(d.first, chosen...); 2*len(others) >= len(d.first) {
		if 2*len(others) == len(d.first) {
			d.keeper = others[0]
		}
		d.launch(t, d.members()...)
		return
	}
	d.StartAll(t, chosen...)
	d.advance(t, chosen[0])
	d.write(t, "instead", chosen)
	require.Subset(t, d.wanted, before)
	d.launch(t, rest...)
	d.checkOneHistory(t)
	for _, name := range rest {
		require.NoError(t, exec.CommandContext(t.Context(), "grep", "-rqF", marked("later"), d.dataDir(name)).Run(),
			"VIOLATION in %s: %s has not kept the writes that the cluster lost", d.current, name)
	}
}

func database(dataDir string) string { return filepath.Join(dataDir, "member", "snap", "db") }

// recreateSome restores only some members, or forces a new cluster on each in turn. The others keep running, or are
// stopped meanwhile. Every side has the wanted keys.
func recreateSome(t *testing.T, d *disaster, args []string) {
	chosen, snapshot := d.some(args[1]), filepath.Join(t.TempDir(), "latest.db")
	t.Logf("  on %v", chosen)
	d.eventually(t, recoverTimeout, func() error {
		return saveSnapshot(t.Context(), d.ClientAs(t, root, d.nodeURL(chosen[0])), snapshot)
	})
	if d.keeper = chosen[0]; args[2] == "stopped" {
		d.stop(t, syscall.SIGTERM, d.members()...)
	}
	d.stop(t, syscall.SIGTERM, chosen...)
	for _, name := range chosen {
		switch args[0] {
		case "force":
			d.force(t, name)
		case "restore":
			d.restoreData(t, framework.Program(t, "holdfast"), snapshot, name, d.first)
		default:
			d.restoreData(t, framework.Program(t, "holdfast"), snapshot, name, []string{name})
		}
	}
	d.launch(t, chosen...)
	d.awaitStart(t, chosen...)
	d.launch(t, except(except(d.members(), chosen...), d.Running()...)...)
}

// mountLate restarts the cluster with some data directories empty. Their volumes appear when the members have had
// time to act on that.
func mountLate(t *testing.T, d *disaster, args []string) {
	chosen := d.some(args[0])
	t.Logf("  of %v", chosen)
	d.lossless = len(chosen) < len(d.first)
	d.stop(t, pick(d.rng, []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL}), d.members()...)
	volumes, hidden := t.TempDir(), t.TempDir()
	for _, name := range chosen {
		require.NoError(t, os.Rename(d.dataDir(name), filepath.Join(volumes, name)))
	}
	d.launch(t, d.members()...)
	d.checkOneHistory(t)
	for _, name := range chosen { // a mount takes effect at once
		d.Signal(name, syscall.SIGSTOP)
		err := errors.Join(os.Rename(d.dataDir(name), filepath.Join(hidden, name)), os.Rename(filepath.Join(volumes, name), d.dataDir(name)))
		d.Signal(name, syscall.SIGCONT)
		require.NoError(t, err)
	}
}

// changeBytes changes a value in the database of a stopped member.
func changeBytes(t *testing.T, d *disaster, args []string) {
	name := d.withRole(t, args[0])[0]
	d.lossless = true
	d.stop(t, syscall.SIGTERM, name)
	data, err := os.ReadFile(database(d.dataDir(name)))
	require.NoError(t, err)
	value := marked("account")
	require.True(t, bytes.Contains(data, []byte(value)), "%s has not stored the value", name)
	require.NoError(t, os.WriteFile(database(d.dataDir(name)), bytes.ReplaceAll(data, []byte(value), []byte(strings.ToUpper(value))), 0o600))
	if len(d.first) == 2 && slices.Contains(d.first, name) {
		d.keeper = except(d.first, name)[0]
	}
	d.Launch(t, name)
}
