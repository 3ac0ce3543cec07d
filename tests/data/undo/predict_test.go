package undo

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
)

// For random stores, files, concurrent writers and interruptions, a command changes the keys that its dry run has
// listed, or its exit code is not 0. It never loses a value that the user has not seen. HOLDFAST_SEED selects others.
func TestADryRunPredictsTheRun(t *testing.T) {
	options := framework.Options{Args: []string{"--max-txn-ops=6"}} // most commands need several transactions
	onBoth(t, options, func(t *testing.T, c *framework.Cluster) {
		s, random := newStore(t, c), rand.New(rand.NewPCG(framework.Seed(t, 0), 0))
		lease, rounds := s.grant(9000), 100
		if c.Name == "etcd" { // it runs in real time
			rounds = 15
		}
		for range rounds {
			(&trial{store: s, Rand: random, lease: lease}).run()
		}
	})
}

// trial is one random command on one random store, whose keys are under /a/, /b/ and the neighbour /bb/.
type trial struct {
	store
	*rand.Rand
	lease clientv3.LeaseID

	args []string
	// sources maps each key that a move has written to its source, if the command takes that move back.
	sources map[string]string
	// foreign has the revisions of the concurrent writer.
	foreign map[int64]bool
}

func (x *trial) oneOf(choices ...string) string { return choices[x.IntN(len(choices))] }

func (x *trial) key() string {
	return fmt.Sprint(x.oneOf("/a/", "/a/", "/b/", "/b/", "/bb/"), x.IntN(10))
}

func (x *trial) value() string { return x.oneOf("", "1", "2", "3") }

func (x *trial) run() {
	x.deletePrefix("/")
	x.put("/a/0", x.value())
	for range x.IntN(24) {
		if x.IntN(15) == 0 {
			x.put(x.key(), x.value(), clientv3.WithLease(x.lease))
		} else {
			x.put(x.key(), x.value())
		}
	}
	x.chooseCommand()
	before := x.revision()
	wantCode, listed := x.dryRun()
	require.Equal(x.t, before, x.revision(), "the dry run of %v has written", x.args)

	code, output, disturbed := x.runDisturbed(before)
	about := fmt.Sprintf("%v\n%s", x.args, output)
	changed, last := x.checkWrites(before, about)
	require.Subset(x.t, listed, changed, about)
	if !disturbed {
		require.Equal(x.t, wantCode, code, about)
	}
	if code == success || !disturbed {
		require.ElementsMatch(x.t, listed, changed, about)
	}
	if code == success && x.args[0] == "move" {
		for _, kv := range x.get("/a/", clientv3.WithPrefix()).Kvs {
			then := x.get(string(kv.GetKey()), clientv3.WithRev(before)).Kvs
			wasLeased := len(then) > 0 && then[0].GetLease() != 0
			require.True(x.t, wasLeased || kv.GetCreateRevision() > last, "%s stays: %s", kv.GetKey(), about)
		}
	}
}

func (x *trial) chooseCommand() {
	deleteExtra, slash := "--delete-extra="+x.oneOf("true", "false"), x.oneOf("/", "/", "")
	switch name := x.oneOf("import", "copy", "move", "undo", "undo"); name {
	case "import":
		entries := map[string]string{}
		for range x.IntN(12) {
			entries[fmt.Sprint("/b/", x.IntN(10))] = x.value()
		}
		text, err := json.Marshal(entries)
		require.NoError(x.t, err)
		x.args = []string{name, x.file(string(text)), "--prefix=/b" + slash, deleteExtra}
	case "copy", "move":
		x.args = []string{name, "/a" + slash, "/b" + slash, "--prefix", deleteExtra}
	case "undo":
		x.chooseUndoOfAMove()
	}
	if x.IntN(2) == 0 {
		x.args = append(x.args, "--exclude-leased")
	}
}

func (x *trial) chooseUndoOfAMove() {
	before := x.revision()
	_, output := x.try("move", "/a/", "/b/", "--yes")
	x.sources = map[string]string{}
	for _, event := range x.events(before) {
		if name, isSource := strings.CutPrefix(string(event.Kv.GetKey()), "/a/"); isSource {
			x.sources["/b/"+name] = "/a/" + name
		}
	}
	since := fmt.Sprint("--since=", before)
	if len(x.sources) == 0 { // the move has skipped every key
		x.args = []string{"undo", "--prefix=/b/", since}
		return
	}
	revisions := fmt.Sprint(x.revision())
	if _, advice, found := strings.Cut(output, "  holdfast undo "); found {
		revisions = strings.Fields(advice)[0]
	}
	for range x.IntN(3) {
		x.put(x.key(), "later")
	}
	x.args = append([]string{"undo"}, [][]string{
		{revisions}, {revisions}, {revisions}, {revisions, "--prefix=/b/"}, {"--prefix=/b/", since},
	}[x.IntN(5)]...)
}

// dryRun returns the exit code of the dry run, and the keys that it would change.
func (x *trial) dryRun() (code int, keys []string) {
	var stdout strings.Builder
	cmd := x.with("--dry-run", "-wjson").command(x.args...)
	cmd.Stdout = &stdout
	if code = launch.ExitCode(launch.Run(x.ctx(), cmd)); code == failed {
		return code, nil
	}
	var result struct {
		Keys []struct {
			Action    string
			Key, From []byte
		}
	}
	require.NoError(x.t, json.Unmarshal([]byte(stdout.String()), &result), x.args)
	for _, step := range result.Keys {
		if step.Action != "skip" {
			keys = append(keys, string(step.Key), string(step.From))
		}
	}
	return code, slices.DeleteFunc(keys, func(key string) bool { return key == "" })
}

// runDisturbed runs the command. After its first write, another client may write, and the user may interrupt it.
func (x *trial) runDisturbed(before int64) (code int, output string, disturbed bool) {
	ctx, cancel := context.WithCancel(x.ctx())
	defer cancel()
	written := x.client.Watch(ctx, "/", clientv3.WithPrefix(), clientv3.WithRev(before+1))
	// These are drawn first, so that timing does not change the later trials of a seed.
	var writes []clientv3.Op
	for range x.IntN(2) * (1 + x.IntN(4)) {
		writes = append(writes, clientv3.OpPut(x.key(), "concurrent"))
	}
	interrupts := x.IntN(4) == 0

	process := launch.Start(x.t, x.with("--yes").command(x.args...), timeout)
	x.foreign = map[int64]bool{}
	select {
	case <-process.Exited():
	case <-written:
		disturbed = interrupts || len(writes) > 0
		for _, op := range writes {
			x.foreign[x.do(op)] = true
		}
		if interrupts {
			_ = process.Signal(syscall.SIGINT) // it may have exited
		}
	}
	code = process.ExitCode(x.t)
	if interrupts { // a transaction may still be on its way, and must not count towards the next trial
		x.foreign[x.put("/end", "")] = true
	}
	return code, process.Output(), disturbed
}

// events returns the events after a revision, with the previous states of their keys.
func (x *trial) events(after int64) (events []*clientv3.Event) {
	ctx, cancel := context.WithCancel(x.ctx())
	defer cancel()
	watch := x.client.Watch(ctx, "/", clientv3.WithPrefix(), clientv3.WithRev(after+1), clientv3.WithPrevKV())
	for head := x.revision(); after < head; after = events[len(events)-1].Kv.GetModRevision() {
		response := <-watch
		require.NotEmpty(x.t, response.Events)
		events = append(events, response.Events...)
	}
	return events
}

// checkWrites requires that the command has lost no value. It returns the keys that the command has changed, and its
// last revision.
func (x *trial) checkWrites(before int64, about string) (keys []string, last int64) {
	changed := map[string]bool{}
	for _, event := range x.events(before) {
		key, revision, previous := string(event.Kv.GetKey()), event.Kv.GetModRevision(), event.PrevKv
		if x.foreign[revision] {
			continue
		}
		changed[key], last = true, revision
		require.False(x.t, x.foreign[previous.GetModRevision()], "it overwrote a client's %s: %s", key, about)
		require.Zero(x.t, previous.GetLease(), "it changed the leased key %s: %s", key, about)
		require.False(x.t, strings.HasPrefix(key, "/bb/"), "it changed the neighbour %s: %s", key, about)

		// The other side of a move must have the value that one side loses.
		other := ""
		if name, isSource := strings.CutPrefix(key, "/a/"); isSource && x.args[0] == "move" {
			other = "/b/" + name
		} else if string(previous.GetValue()) != "later" {
			other = x.sources[key]
		}
		if other == "" {
			continue
		}
		kept := x.get(other, clientv3.WithRev(revision)).Kvs
		require.Len(x.t, kept, 1, "%s is lost: %s", key, about)
		if x.args[1] != "--prefix=/b/" { // with --since, the user accepts a newer value at the source
			require.Equal(x.t, string(previous.GetValue()), string(kept[0].GetValue()), "%s is lost: %s", key, about)
		}
	}
	return slices.Collect(maps.Keys(changed)), last
}
